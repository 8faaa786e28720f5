// The page of one job: its status, its timeline, and the actions on it.
import { html } from "./render.js";
import { detail, now, post } from "./store.js";
import { ago, announce, announcement, at, dur, icon, link, num, openDialog, pairs, pending, plural, pretty, sum, to, until } from "./parts.js";
import { find } from "./search.js";
import { actions, hasEnded, jobNote, jobState, labels } from "./jobs.js";

const view = { again: 0, all: "", unfolded: "", large: "" };
const shownEvents = 100, shownDone = 3;

export function Job(doc, id) {
  const period = view.large === id ? 10_000 : 2000; // the server reads a record for each relative
  const d = detail("job?id=" + encodeURIComponent(id), `${Math.floor(Date.parse(doc.time) / period)} ${view.again}`);
  const j = d.code === "not_found" ? null : d.value;
  if (j) view.large = j.family.reduce((n, r) => n + sum(r.child_states), 0) > 200 ? id : "";
  return html`<div>
    <header class="bar page wrap"><h1><a href="#/jobs">Jobs</a>${icon("next")}<bdi>${id}</bdi></h1>
      <span class="note" role="status">${announcement()}</span>${j && buttons(doc, j)}</header>
    ${d.code === "not_found" ? html`<p class="none">No job has this ID. It was deleted, its retention has expired, or it was never started.</p>`
      : (!j || d.error) && pending(d, () => { view.again++; })}
    ${j && html`<div class="split job">
      <div>
        ${j.error && html`<section><h2>${j.state === "failed" ? "Error" : "Last error"}</h2><pre class="body error" tabindex="0">${j.error}</pre></section>`}
        ${family(j)}
        ${timeline(j)}
        ${[["Input", j.input], ["Progress", j.progress], ["Result", j.result]].map(([name, text]) => text && html`<section><h2>${name}</h2>
          <pre class="body" tabindex="0">${pretty(text)}</pre></section>`)}
        ${j.truncated && html`<p class="note">Only the first 64 KB are shown.</p>`}
      </div>
      <aside aria-label="Status">${facts(j)}</aside></div>`}
  </div>`;
}

const facts = j => pairs([
  ["State", jobState(j)],
  ["Waits for", j.waits_for?.startsWith("job ") ? ["job ", link("jobs", j.waits_for.slice(4))] : j.waits_for],
  ["First of", j.cases && j.cases.map(c => html`<div key=${c}>${c.startsWith("job ") ? ["job ", link("jobs", c.slice(4))] : html`<bdi>${c}</bdi>`}</div>`)],
  ["Expects", j.shapes && Object.entries(j.shapes).map(([name, shape]) => shape && html`<div key=${name}><bdi>${name}</bdi>: <code>${shape}</code></div>`)],
  [j.undoing ? "Undoing" : "Undos", j.undos?.join(", ")],
  [j.cases || j.waits_for?.startsWith("signal ") ? "Times out" : "Due", j.due && !j.waits_for?.startsWith("job ") && until(j.due)],
  ["Kind", link("work", j.kind)],
  ["Labels", j.labels && labels(j)],
  ["Attempt", j.attempt > 0 && [String(j.attempt), j.node && [" on ", link("node", j.node)]]],
  ["Continuations", j.continuations > 0 && String(j.continuations)],
  ["Code", j.code > 0 && String(j.code)],
  ["Updated", ago(j.changed)],
  ["Parent", j.parent && link("jobs", j.parent)],
  ["Dead letter", j.dead_letter && html`<a href=${find("dead", { seq: j.dead_letter })}>Show its message</a>`],
  ["Retry", j.state === "failed" && !j.dead_letter && "Not possible: its handler rejected it, or its dead letter was dropped."],
  ["Message", j.state === "waiting" && !j.waits_for && html`<a href=${find("queued", { kind: j.kind, id: j.id })}>Find it in the queue</a>`],
]);

// ---- The family ------------------------------------------------------------------------

function family(j) {
  if (j.family.length === 1 && !j.family[0].children) return;
  // Descendants that are done and have no children say little, and would push the timeline off the screen.
  const folded = view.unfolded === j.id ? [] : j.family.filter(r => r.depth > 0 && r.state === "done" && !r.children).slice(shownDone);
  return html`<section><h2>Parent and children</h2>
    <ol class="family">${j.family.filter(r => !folded.includes(r)).map(r => relative(r, r.depth - j.family[0].depth))}</ol>
    ${folded.length > 0 && html`<button class="more" onclick=${() => { view.unfolded = j.id; }}>Show ${num(folded.length)} more that ${folded.length === 1 ? "is" : "are"} done</button>`}</section>`;
}

const relative = (r, indent) => html`<li key=${r.id} --depth=${indent} aria-current=${r.depth === 0 ? "true" : null}>
  <div>${r.depth === 0 ? html`<b><bdi>${r.id}</bdi></b>` : link("jobs", r.id)}<span class="dim"> ${r.kind}</span>
    ${r.depth !== 0 && jobNote(r) && html`<p title=${jobNote(r)}>${jobNote(r)}</p>`}
    ${(r.children > 1 || r.omitted > 0) && html`<p>${describeChildren(r)}</p>`}</div>${jobState(r)}</li>`;

function describeChildren(r) {
  const unknown = r.children - sum(r.child_states);
  const parts = ["failed", "running", "waiting", "canceled", "done"].map(s => r.child_states?.[s] > 0 && `${num(r.child_states[s])} ${s}`);
  return `${num(r.children)} ${r.children === 1 ? "child" : "children"}: ${[...parts, unknown > 0 && `${num(unknown)} expired or not read`].filter(Boolean).join(", ")}` +
    (r.omitted > 0 ? `. The list is limited to ${num(r.children - r.omitted)}.` : "");
}

const hasFailedDescendant = j => j.family.some(r => r.child_states?.failed > 0);

// ---- The timeline ----------------------------------------------------------------------

function timeline(j) {
  const events = view.all === j.id ? j.timeline : j.timeline.slice(-shownEvents), skipped = j.timeline.length - events.length;
  const start = Date.parse(j.timeline.find(e => e.time)?.time), end = hasEnded(j) ? Date.parse(j.changed) : now();
  return html`<section><h2>Timeline</h2>
    ${skipped > 0 ? html`<button class="more" onclick=${() => { view.all = j.id; }}>Show ${plural(skipped, "earlier event")}</button>`
      : j.omitted > 0 && html`<p class="note">${num(j.omitted)} earlier events are omitted.</p>`}
    ${!events.length && html`<p class="none">No events were recorded for this job.</p>`}
    <ol class="timeline">${events.map(e => {
      const [sign, ...text] = describeEvent(e, j), offset = Date.parse(e.time) - start;
      return html`<li class=${e.type}><time title=${e.time}>${e.time && at(e.time)}</time>${icon(sign)}
        <div>${text}${e.error && e.type !== "failed" && html`<p>${e.error}</p>`}${e.value && html`<p>${pretty(e.value)}</p>`}</div>
        <span class="track" aria-hidden="true">${e.time && end > start && bar(e, start, end)}</span><span class="dim">${offset > 0 && "+" + dur(offset)}</span></li>`;
    })}</ol></section>`;
}

// bar shows which part of the job's life an event has taken.
function bar(e, start, end) {
  const share = time => Math.min(1, Math.max(0, (time - start) / (end - start))).toFixed(3);
  const to = e.type !== "wait" && e.type !== "sleep" ? Date.parse(e.time) : e.until ? Date.parse(e.until) : end;
  return html`<i --from=${share(Date.parse(e.began ?? e.time))} --to=${share(to)}></i>`;
}

// describeEvent returns the icon of an event, followed by its text.
function describeEvent(e, j) {
  const name = html`<b><bdi>${e.name}</bdi></b>`, waiting = j.waits_for && e === j.timeline.findLast(x => x.type === "wait" || x.type === "sleep");
  const ahead = Date.parse(e.until) - now(), lasted = e.until ? dur(Math.max(0, Date.parse(e.until) - Date.parse(e.time))) + " " : "";
  const deadline = ahead > 0 && ahead < 50 * 365 * 86400e3 && until(e.until); // a wait without a timeout ends centuries from now
  const took = e.began && " in " + dur(Date.parse(e.time) - Date.parse(e.began));
  const child = Object.hasOwn(j.children, e.name) && j.children[e.name];
  switch (e.type) {
    case "created": return ["left", "Created"];
    case "attempt": return ["online", `Attempt ${e.attempt} started`, e.node && [" on ", link("node", e.node)]];
    case "error": return e.name ? ["warn", "Step ", name, " failed"] : ["warn", `Attempt ${e.attempt} failed`];
    case "step": return ["ok", "Step ", name, " finished", took];
    case "sleep": return waiting ? ["paused", "Sleeping in ", name, deadline && [", wakes ", deadline]] : ["left", `Slept ${lasted}in `, name];
    case "wait": return waiting ? ["paused", "Waiting for ", name, deadline && [", times out ", deadline]] : ["left", `Waited ${lasted}for `, name];
    case "signal": return ["leader", "Signal ", name, " arrived"];
    case "timeout": return ["warn", "The wait for ", name, " timed out"];
    case "received": return ["leader", "Received ", name];
    case "dropped": return ["warn", "Did not receive ", name];
    case "undoing": return ["warn", `Stopped to run its undos, and then ends ${e.name}`];
    case "undo": return ["ok", "Undo ", name, " finished", took];
    case "child": return ["next", "Started child ", link("jobs", e.name), child && [html`<span class="dim"> ${child.kind} </span>`, jobState(child)]];
    case "continued": return ["next", "Continued with a new input"];
    case "restarted": return ["next", `Started again for a pushed value, after a run that ended ${e.name}`];
    case "done": return ["ok", "Done"];
    case "failed": return ["bad", "Failed"];
    case "canceled": return ["close", "Canceled"];
    default: return ["left", e.type, " ", e.name];
  }
}

// ---- Actions ---------------------------------------------------------------------------

function buttons(doc, j) {
  const awaited = [j.waits_for, ...j.cases ?? []].find(w => w?.startsWith("signal "))?.slice(7) ?? "";
  return html`<div class="actions">
    ${doc.may.includes("signal") && !hasEnded(j) && html`<button class=${awaited && "primary"} onclick=${() => askSignal(j, awaited)}>Send signal…</button>`}
    ${Object.entries(actions).map(([name, a]) => doc.may.includes(a.needs) && a.fits(j) && html`<button key=${name}
      class=${name === "retry" && j.state === "failed" ? "primary" : ""} onclick=${() => ask(name, a, j)}>${labelOf(name, a, j)}…</button>`)}
    ${doc.may.includes("run") && !hasEnded(j) && hasFailedDescendant(j) && html`<button onclick=${() => askRetryChildren(j)}>Retry failed children…</button>`}</div>`;
}

const labelOf = (name, a, j) => name === "retry" && j.state === "waiting" ? "Run now" : a.label;

function ask(name, a, j) {
  const runsNow = labelOf(name, a, j) !== a.label, hasChildren = j.family.some(r => r.children > 0);
  const failedAncestor = j.family.find(r => r.depth < 0 && j.family.every(x => x.depth < r.depth || x.depth > 0 || x.state === "failed"));
  openDialog({
    title: runsNow ? "Run this job now?" : `${a.label} this job?`, action: runsNow ? "Run now" : `${a.label} job`, dismiss: "Back", danger: a.danger,
    content: [html`<p><b>${j.kind}</b> ${j.id}</p>`, html`<p>${a.effect}</p>`,
      name === "cancel" && html`<p>${j.undos ? ["These undos will run: ", html`<b>${j.undos.join(", ")}</b>`, "."] : "It has no undos to run."}</p>`,
      name === "retry" && failedAncestor && html`<p>This does not resume <b>${failedAncestor.id}</b>, which has failed too. To repair the whole workflow, retry that job instead.</p>`,
      (name === "cancel" || name === "retry" && j.state === "failed") && hasChildren &&
        html`<label class="option"><input type="checkbox" name="children" checked=${name === "retry"}/>
          ${name === "retry" ? "Also retry its failed descendants" : "Also cancel its descendants, and run their undos"}</label>`],
    run: async (_, form) => {
      await post("job/" + name, form.has("children") ? { id: j.id, children: true } : { id: j.id });
      view.again++;
      if (name === "delete") location.hash = to("jobs");
      announce(`Job ${a.done}.`);
    },
  });
}

const askRetryChildren = j => openDialog({
  title: "Retry the failed children?", action: "Retry", dismiss: "Back",
  content: html`<p>All failed descendants of <b>${j.id}</b> are queued again, and keep their finished steps.</p>`,
  run: async () => {
    await post("job/retry", { id: j.id, children: true });
    view.again++;
    announce("Children retried.");
  },
});

const shapeOf = (j, signal) => j.shapes && Object.hasOwn(j.shapes, signal) && j.shapes[signal];

const askSignal = (j, awaited) => openDialog({
  title: "Send a signal", action: "Send",
  content: [html`<p>A job accepts one value per signal, so this cannot be changed later.</p>`,
    html`<label class="field"><span>Name</span><input name="name" value=${awaited} required autocomplete="off" spellcheck="false"/></label>`,
    html`<label class="field"><span>Value (JSON)</span><textarea name="value" rows="4" required spellcheck="false"></textarea></label>`,
    shapeOf(j, awaited) && html`<p>The job expects a value like <code>${shapeOf(j, awaited)}</code></p>`],
  run: async (_, form) => {
    const value = form.get("value");
    try { JSON.parse(value); } catch { throw new Error("The value is not valid JSON. Put a text in double quotes."); }
    // The value is sent as typed, because JavaScript would round 64-bit numbers.
    await post("job/signal", `{"id":${JSON.stringify(j.id)},"name":${JSON.stringify(form.get("name"))},"check":true,"value":${value}}`);
    view.again++;
    announce("Signal sent.");
  },
});

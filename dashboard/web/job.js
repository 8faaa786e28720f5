// The page of one job: its status, its timeline, and the actions on it.
import { html } from "./render.js";
import { now, post, load } from "./store.js";
import { ago, at, copyButton, dur, heading, icon, link, local, num, openDialog, option, pairs, pending, plural, pretty, send, sum,
  timeZone, to, trail, until } from "./parts.js";
import { find } from "./search.js";
import { actions, attemptOf, hasEnded, jobNote, jobState, labels, offers, lastList, obstacleOf } from "./jobs.js";

const shownEvents = 100, shownDone = 3;

export function Job(doc, id) {
  const d = load("job?id=" + encodeURIComponent(id), { every: local().isLarge ? 10e3 : 2000 }), j = d.value;
  local().isLarge = j?.family.reduce((n, r) => n + sum(r.child_states), 0) > 200; // the server reads a record for each relative
  return html`<div>
    ${heading(trail(lastList, "Jobs", j?.id ?? id), "", j && [copyButton("ID", j.id, button => button.previousElementSibling.lastElementChild), buttons(doc, j)])}
    ${d.code === "not_found" ? html`<p class="none">No job has this ID. It was deleted, its retention has expired, or it was never started.</p>` : pending(d)}
    ${j && html`<div class="split job">
      <div>
        ${textSection(j.state === "failed" ? "Error" : "Last error", j.error, "error")}
        ${textSection("Input", j.input && pretty(j.input), "input")}
        ${family(j)}
        ${timeline(j)}
        ${[["Progress", j.progress], ["Result", j.result]].map(([name, text]) => textSection(name, text && pretty(text)))}
        ${j.result_dropped && html`<p class="note">The result was dropped, because the jobs bucket was nearly full.</p>`}
        ${j.truncated && html`<p class="note">Only the first 64 KB are shown.</p>`}
      </div>
      <aside aria-label="Status">${facts(j)}</aside></div>`}
  </div>`;
}

const textSection = (name, text, style = "") => text && html`<section class="copyable"><h2>${name}</h2>
  <pre class="body ${style}" tabindex="0">${text}</pre>${copyButton(name.toLowerCase(), text, button => button.previousElementSibling)}</section>`;

const namesOf = (j, matches) => j.timeline.filter(matches).map(e => e.name).join(", ");

const facts = j => pairs([
  ["Status", [jobState(j), obstacleOf(j) && `: ${obstacleOf(j)}`]],
  [j.state === "running" ? "Running step" : "Failed in step", j.step !== j.failing_undo && j.step],
  ["Waits for", j.waits_for?.startsWith("job ") ? ["job ", link("jobs", j.waits_for.slice(4))] : j.waits_for],
  ["First of", j.cases && j.cases.map(c => html`<div key=${c}>${c.startsWith("job ") ? ["job ", link("jobs", c.slice(4))] : html`<bdi>${c}</bdi>`}</div>`)],
  ["Expects", j.shapes && Object.entries(j.shapes).map(([name, shape]) => shape && html`<div key=${name}><bdi>${name}</bdi>: ${describeShape(shape)}</div>`)],
  [j.undoing ? "Undoing" : "Undos", j.undos?.join(", ")],
  ["Failing undo", j.failing_undo],
  ["Skipped undos", namesOf(j, e => e.type === "skipped")],
  ["Unreceived signals", namesOf(j, e => e.unreceived)],
  ["Times out", j.due && (j.cases || j.reason === "signal") && until(j.due)],
  ["Kind", link("work", j.kind)],
  ["Labels", j.labels && labels(j)],
  [j.step_attempt ? "Step attempt" : "Attempt", j.attempt > 0 && [attemptOf(j), j.node && [" on ", link("node", j.node)]]],
  [j.error ? "Next attempt" : "Next run", j.next_run && [until(j.next_run), ", ", at(j.next_run)]],
  ["Continuations", j.continuations > 0 && String(j.continuations)],
  ["Code", j.code > 0 && String(j.code)],
  ["Updated", ago(j.changed)],
  ["Parent", j.parent && link("jobs", j.parent)],
  ["Dead letter", j.dead_letter && html`<a href=${find("dead", { seq: j.dead_letter })}>Show its message</a>`],
  ["Retry", j.state === "failed" && !offers(j, "retry") && "Not possible: the job was rejected or undone, or its message is gone."],
  ["Message", j.state === "waiting" && !j.waits_for && html`<a href=${find("queued", { kind: j.kind, id: j.id })}>Find it in the queue</a>`],
]);

// ---- The family ------------------------------------------------------------------------

function family(j) {
  if (j.family.length === 1 && !j.family[0].children) return;
  // Descendants that are done and have no children say little, and would push the timeline off the screen.
  const folded = local().unfolded ? [] : j.family.filter(r => r.depth > 0 && r.state === "done" && !r.children).slice(shownDone);
  return html`<section><h2>Parent and children</h2>
    <ol class="family">${j.family.filter(r => !folded.includes(r)).map(r => relative(r, r.depth - j.family[0].depth))}</ol>
    ${folded.length > 0 && html`<button class="more" onclick=${() => { local().unfolded = true; }}>Show ${num(folded.length)} more that ${folded.length === 1 ? "is" : "are"} done</button>`}</section>`;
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

// collapseRepeats replaces consecutive attempts that have failed with the same error by the last failure, which then has
// the number of the first attempt in from. The events of a TryStep have no "attempt" event between them.
function collapseRepeats(all) {
  const events = [];
  for (const e of all) {
    const between = events.at(-1)?.type === "attempt" ? 1 : 0, last = events.at(-1 - between);
    if (e.type === "error" && last?.type === "error" && last.error === e.error && last.name === e.name && last.attempt < e.attempt) {
      events.splice(-1 - between, 2, { ...e, from: last.from ?? last.attempt, began: last.began ?? last.time });
    } else {
      events.push(e);
    }
  }
  return events;
}

function timeline(j) {
  const all = local().repeats ? j.timeline : collapseRepeats(j.timeline);
  const events = local().all ? all : all.slice(-shownEvents), skipped = all.length - events.length;
  const start = Date.parse(j.timeline.find(e => e.time)?.time), end = hasEnded(j) ? Date.parse(j.changed) : now();
  return html`<section><h2>Timeline <span class="dim">in ${timeZone}</span></h2>
    ${skipped > 0 ? html`<button class="more" onclick=${() => { local().all = true; }}>Show ${plural(skipped, "earlier event")}</button>`
      : j.omitted > 0 && html`<p class="note">${num(j.omitted)} earlier events are omitted.</p>`}
    ${!events.length && html`<p class="none">No events were recorded for this job.</p>`}
    <ol class="timeline">${events.map(e => {
      const [sign, ...text] = describeEvent(e, j), offset = Date.parse(e.time) - start;
      return html`<li class=${e.type}><time title=${e.time}>${e.time && at(e.time)}</time>${icon(sign)}
        <div>${text}${e.error && e.type !== "failed" && html`<p>${e.error}</p>`}${e.value && html`<p>${pretty(e.value)}</p>`}</div>
        <span class="track" aria-hidden="true">${e.time && end > start && bar(e, start, end)}</span><span class="dim">${offset > 0 && "+" + dur(offset)}</span></li>`;
    })}</ol>
    ${all.length < j.timeline.length && html`<button class="more" onclick=${() => { local().repeats = true; }}>Show each attempt</button>`}</section>`;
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
    case "error": return ["warn", e.from ? `Attempts ${e.from} to ${e.attempt} failed` : `Attempt ${e.attempt} failed`, e.name && [" in ", name]];
    case "step": return ["ok", "Step ", name, " finished", took];
    case "sleep": return waiting ? ["paused", "Sleeping in ", name, deadline && [", wakes ", deadline]] : ["left", `Slept ${lasted}in `, name];
    case "wait": return waiting ? ["paused", "Waiting for ", name, deadline && [j.reason === "retry" ? ", due " : ", times out ", deadline]] : ["left", `Waited ${lasted}for `, name];
    case "signal": return [e.unreceived ? "warn" : "leader", "Signal ", name, " arrived", e.unreceived && ", but no wait has taken it"];
    case "timeout": return ["warn", "The wait for ", name, " timed out"];
    case "received": return ["leader", "Received ", name];
    case "dropped": return ["warn", "Did not receive ", name];
    case "undoing": return ["warn", `${e.name === "canceled" ? "Canceled" : "Failed"}; its undos run before the job ends`];
    case "undo": return ["ok", "Undo ", name, " finished", took];
    case "skipped": return ["warn", "Undo ", name, " was skipped"];
    case "child": return ["next", "Started child ", link("jobs", e.name), child && [html`<span class="dim"> ${child.kind} </span>`, jobState(child)]];
    case "continued": return ["next", "Continued with a new input"];
    case "restarted": return ["next", `Started again for a pushed value, after a run that ended ${e.name}`];
    case "done": return ["ok", "Done"];
    case "failed": return ["bad", "Failed", e.name && [" in ", name]];
    case "canceled": return ["close", "Canceled"];
    default: return ["left", e.type, " ", e.name];
  }
}

// ---- Actions ---------------------------------------------------------------------------

const awaitedSignals = j => [j.waits_for, ...j.cases ?? []].filter(w => w?.startsWith("signal ")).map(w => w.slice(7));

function buttons(doc, j) {
  const awaited = awaitedSignals(j)[0] ?? "";
  return html`<div class="actions">
    ${doc.may.includes("signal") && offers(j, "signal") && html`<button class=${awaited && "primary"} onclick=${() => askSignal(j, awaited)}>Send signal…</button>`}
    ${Object.entries(actions).map(([name, a]) => doc.may.includes(a.needs) && offers(j, name) && html`<button key=${name}
      class=${name === "retry" && j.state === "failed" ? "primary" : ""} onclick=${() => ask(name, a, j)}>${labelOf(name, a, j)}…</button>`)}
    ${doc.may.includes("discard") && offers(j, "skip-undo") && html`<button onclick=${() => askSkipUndo(j)}>Skip undo…</button>`}
    ${doc.may.includes("run") && !hasEnded(j) && hasFailedDescendant(j) && html`<button onclick=${() => askRetryChildren(j)}>Retry failed children…</button>`}</div>`;
}

const labelOf = (name, a, j) => name === "retry" && j.state === "waiting" ? "Run now" : a.label;

function ask(name, a, j) {
  const runsNow = labelOf(name, a, j) !== a.label, hasChildren = j.family.some(r => r.children > 0);
  const failedAncestor = j.family.find(r => r.depth < 0 && j.family.every(x => x.depth < r.depth || x.depth > 0 || x.state === "failed"));
  openDialog({
    title: runsNow ? `Run ${j.id} now?` : `${a.label} ${j.id}?`, action: runsNow ? "Run now" : `${a.label} job`, dismiss: "Back", danger: a.danger,
    content: [html`<p><b>${j.kind}</b></p>`, html`<p>${a.effect}</p>`,
      name === "cancel" && html`<p>${j.undos ? ["These undos will run: ", html`<b>${j.undos.join(", ")}</b>`, "."] : "It has no undos to run."}</p>`,
      name === "retry" && failedAncestor && html`<p>This does not resume <b>${failedAncestor.id}</b>, which has failed too. To repair the whole workflow, retry that job instead.</p>`,
      (name === "cancel" || name === "retry" && j.state === "failed") && hasChildren &&
        html`<label class="option"><input type="checkbox" name="children" checked=${name === "retry"}/>
          ${name === "retry" ? "Also retry its failed descendants" : "Also cancel its descendants, and run their undos"}</label>`],
    run: async (_, form) => {
      const from = location.hash;
      await post("job/" + name, form.has("children") ? { id: j.id, children: true } : { id: j.id });
      if (name === "delete" && location.hash === from) location.hash = lastList;
      return runsNow ? `${j.id} is due now.` : `${j.id} was ${a.done}.${name === "cancel" && j.undos ? " It runs its undos first." : ""}`;
    },
  });
}

const askRetryChildren = j => openDialog({
  title: "Retry the failed children?", action: "Retry", dismiss: "Back",
  content: html`<p>All failed descendants of <b>${j.id}</b> are queued again, and keep their finished steps.</p>`,
  run: send("job/retry", { id: j.id, children: true }, `The failed descendants of ${j.id} were retried.`),
});

const askSkipUndo = j => openDialog({
  title: "Give up on an undo?", action: "Skip undo", dismiss: "Back", danger: true,
  content: [html`<p>The undo is not tried again, so you have to reverse its step by other means. <b>${j.id}</b> runs its other undos, and then ends.</p>`,
    j.undos.map(name => option("undo", name, [html`<bdi>${name}</bdi>`, name === j.failing_undo && html`<span class="dim">is failing</span>`],
      name === j.failing_undo || j.undos.length === 1))],
  run: send("job/skip-undo", form => ({ id: j.id, name: form.get("undo") }), `${j.id} skips the undo.`),
});

const describeShape = shape => ({ false: "true or false", 0: "a number", '""': "a text in double quotes" })[shape] ?? ["a value like ", html`<code>${shape}</code>`];
const shapeOf = (j, signal) => j.shapes && Object.hasOwn(j.shapes, signal) && j.shapes[signal];

// signalHint says what the job expects of the signal with a name, or warns that it does not wait for that signal.
function signalHint(j, name) {
  const awaited = awaitedSignals(j);
  if (!name || awaited.includes(name)) return shapeOf(j, name) && html`<p>The job expects ${describeShape(shapeOf(j, name))}.</p>`;
  return html`<p class="caution" role="status">${icon("warn")} The job is not waiting for <b>“${name}”</b>${awaited.length > 0 &&
    [", but for ", html`<b>${awaited.map(a => `“${a}”`).join(" or ")}</b>`]}. The signal has no effect unless a later wait has that name.</p>`;
}

const askSignal = (j, awaited) => openDialog({
  title: `Send a signal to ${j.id}`, action: "Send", typed: awaited,
  get content() {
    return [html`<p>A job accepts one value per signal, so this cannot be changed later.</p>`,
      html`<label class="field"><span>Name</span><input name="name" value=${awaited} required autocomplete="off" spellcheck="false"
        oninput=${e => { this.typed = e.target.value; }}/></label>`,
      html`<label class="field"><span>Value (JSON)</span><textarea name="value" rows="4" required spellcheck="false"></textarea></label>`,
      signalHint(j, this.typed)];
  },
  run: async (_, form) => {
    const value = form.get("value");
    try { JSON.parse(value); } catch { throw new Error("The value is not valid JSON. Put a text in double quotes."); }
    // The value is sent as typed, because JavaScript would round 64-bit numbers.
    await post("job/signal", `{"id":${JSON.stringify(j.id)},"name":${JSON.stringify(form.get("name"))},"check":true,"value":${value}}`);
    return `“${form.get("name")}” was sent to ${j.id}.`;
  },
});

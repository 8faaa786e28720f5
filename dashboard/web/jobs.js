// The Jobs page: find jobs, and retry, cancel or delete a selection of them.
import { html } from "./render.js";
import { post, store } from "./store.js";
import { ago, command, heading, here, hidden, icon, link, local, num, openDialog, plural, timeZone, to, until } from "./parts.js";
import { field, kindField, pager, params, pick, search, searchForm, searchStatus, stateTabs, withQuery, nextOf } from "./search.js";
import { countNote, countOf, jobCounts, suspendedJobs } from "./counts.js";
import { outcomeCharts } from "./outcomes.js";

// lastList is where the page of a job leads back to.
export let lastList = to("jobs");

const icons = {
  queued: "left", delayed: "clock", running: "online", retrying: "again", sleeping: "moon", awaiting: "paused", undoing: "reverse",
  done: "ok", failed: "bad", canceled: "close",
};
export const jobState = j => html`<span class="state ${j.status}">${icon(icons[j.status] ?? "left")}${j.status}</span>`;
export const hasEnded = j => ["done", "failed", "canceled"].includes(j.state);

const obstacles = { pause: "its kind or lane is paused", failover: "its node is gone" };
export const obstacleOf = j => j.status === "queued" && (store.doc.kinds[j.kind]?.status === "paused" ? "its kind is paused" : obstacles[j.reason]);

// jobNote says what has gone wrong, or what a job is waiting for.
export function jobNote(j) {
  if (obstacleOf(j)) return obstacleOf(j);
  if (j.step_attempt && j.error) return `step ${j.waits_for.slice(6)}: ${j.error}`;
  if (j.step && j.state === "running") return `step ${j.step} on ${j.node}`;
  if (j.step && j.error && !j.undoing) return `step ${j.step}: ${j.error}`;
  return j.error ?? (j.waits_for ? "waits for " + j.waits_for : j.state === "running" && `on ${j.node}`);
}

// attemptOf returns a text such as "3 of 11". A limit is left over from an earlier failure once a job is suspended.
export const attemptOf = j => j.attempt > 0 &&
  (j.step_attempt ?? j.attempt) + (j.max_attempts && (!j.waits_for || j.step_attempt) ? ` of ${j.max_attempts}` : "");

// offers reports whether the server expects an action to work on a job.
export const offers = (j, action) => Boolean(j.actions?.includes(action));

// labels renders each label as a link that adds it to a search.
export const labels = (j, q = "") => Object.entries(j.labels ?? {}).map(([name, value]) => {
  const narrowed = new URLSearchParams([...new URLSearchParams(q)].filter(([k, v]) => k !== "cursor" && !(k === "label" && v.startsWith(name + "="))));
  narrowed.append("label", `${name}=${value}`);
  return html`<a class="chip" key=${name} href=${withQuery(to("jobs"), narrowed)} title="Jobs with this label"><bdi>${name}</bdi>=<bdi>${value}</bdi></a>`;
});

// actions describes what can be done to a job, for the list and for the page of a job.
export const actions = {
  retry: {
    label: "Retry", done: "retried", needs: "run",
    effect: "A failed job is queued again and keeps its finished steps. A delayed job, or one that is waiting for a retry, runs now.",
  },
  cancel: {
    label: "Cancel", done: "canceled", needs: "discard", danger: true,
    effect: "The job does not continue. A running handler has its context canceled, and its result is discarded.",
  },
  delete: {
    label: "Delete", done: "deleted", needs: "discard", danger: true,
    effect: "The status, result, timeline and dead letter are removed. This cannot be undone.",
  },
};

export function Jobs(doc) {
  const q = params(), bodies = doc.may.includes("bodies");
  const filter = pick(q, "kind", "state", "status", "label", "waits_for", "since", "until", "cursor");
  const view = local(), s = search("jobs", "jobs", filter, j => view.selected.has(j.id));
  lastList = location.hash;
  const counted = pick(q, "kind", "label", "waits_for", "since", "until"), counts = jobCounts(counted);
  // Links can name a state, such as "waiting", which has no tab otherwise.
  const status = (q.get("status") ?? q.get("state") ?? "").trim().toLowerCase().replace("cancelled", "canceled");
  const tabs = [...status === "waiting" ? [status] : [], ...Object.keys(icons)];
  const selectable = bodies && Object.values(actions).some(a => doc.may.includes(a.needs));
  const selected = s.items.filter(j => view.selected.has(j.id));
  const charts = outcomeCharts(doc, q.get("kind")?.trim());
  const selectAll = e => { view.selected = new Set(e.target.checked ? s.items.map(j => j.id) : []); };
  return html`<div>
    ${heading("Jobs", `Most recently updated first. Times are in ${timeZone}.`)}
    ${charts && html`<div class="charts figures low">${charts}</div>`}
    ${searchForm(here(), ["state", "status"], kindField(doc, q), bodies && field(q, "label", "Label", { hint: "name=value" }),
      bodies && field(q, "waits_for", "Waits for", { hint: "approval" }),
      field(q, "since", "Updated since", { type: "datetime-local" }), field(q, "until", "Until", { type: "datetime-local" }), bodies && field(q, "id", "Job ID"))}
    <div class="tools">${stateTabs(new URLSearchParams({ status }), tabs, tab => countOf(counts.value, tab), "status")}</div>
    ${!bodies && html`<p class="note">You do not have permission to see the IDs, labels, errors and details of jobs.</p>`}
    ${!q.has("waits_for") && !q.has("cursor") && suspendedJobs(doc, waitsOf(counts.value, status), counted)}
    ${s.items.length > 0 && html`<table class="list jobs">
      <thead><tr>${selectable && html`<th class="pick"><label><input type="checkbox" checked=${selected.length === s.items.length} onchange=${selectAll}/>
        <span class="unseen">Select all</span></label></th>`}
        <th class="name">Job</th><th class="status">Status</th><th class="kind lesser">Kind</th><th class="lesser">Details</th>
        <th class="n tries lesser">Attempt</th><th class="n time due lesser">Next run</th><th class="n time">Updated</th></tr></thead>
      <tbody>${s.items.map((j, i) => jobRow(j, i, filter, selectable))}</tbody></table>`}
    ${selected.length > 0 && html`<div class="actions selection"><span class="dim">${num(selected.length)} selected</span>
      ${Object.entries(actions).map(([name, a]) => doc.may.includes(a.needs) && bulkButton(name, a, selected.filter(j => offers(j, name))))}</div>`}
    ${searchStatus(s, String(filter) ? "No job matches." : "There are no jobs. Finished jobs are kept for 24 hours by default.")}
    ${s.at > 0 && !s.items.length && !String(filter) && html`<div class="empty">
      ${command(`jobs.Start(ctx, node, "export-17", cluster.Any(), Export{}, jobs.Label("customer", "17"))`)}</div>`}
    ${pager(nextOf(s))}
    ${countNote(counts)}
  </div>`;
}

const waitTypes = new Map([["waiting", /^/], ["awaiting", /^(signal|job|any)/], ["sleeping", /^sleep/]]);

// waitsOf limits a count to the suspended jobs of one tab.
const waitsOf = (value, status) => value && { ...value, waits: value.waits.filter(w => waitTypes.get(status)?.test(w.waits_for)) };

function jobRow(j, i, filter, selectable) {
  const view = local(), toggle = e => { view.selected[e.target.checked ? "add" : "delete"](j.id); };
  const details = jobNote(j);
  return html`<tr key=${j.id || i} class=${view.selected.has(j.id) ? "on" : ""}>
    ${selectable && html`<td class="pick"><label><input type="checkbox" aria-label="Select ${j.id}" checked=${view.selected.has(j.id)} onchange=${toggle}/></label></td>`}
    <td class="name">${j.id ? html`<a href=${to("jobs", j.id)} title=${details || null}><span>${j.id}</span></a>` : hidden}
      ${details && html`<small class="narrow">${details}</small>`}</td>
    <td class="status">${jobState(j)}</td><td class="kind lesser">${link("work", j.kind)}</td>
    <td class="details lesser"><div>${details && html`<p class=${j.error ? "" : "dim"}>${details}</p>`}${labels(j, filter)}</div></td>
    <td class="n tries lesser">${attemptOf(j)}</td><td class="n time due lesser">${j.next_run && until(j.next_run)}</td>
    <td class="n time dim">${ago(j.changed)}</td></tr>`;
}

// bulkButton applies an action to jobs one by one. Those that it fails for stay selected.
function bulkButton(name, a, list) {
  const run = async report => {
    const { selected } = local(), failures = [];
    let done = 0;
    for (const [i, j] of list.entries()) {
      await post("job/" + name, { id: j.id }).then(() => { done++; selected.delete(j.id); }, e => failures.push(`${j.id}: ${e.message}`));
      if (!report({ done: i + 1, left: list.length - i - 1 })) break;
    }
    return `${num(done)} of ${plural(list.length, "job")} ${a.done}.${failures.length ? ` ${num(failures.length)} could not be, such as ${failures[0]}` : ""}`;
  };
  const what = `${a.label} ${plural(list.length, "job")}`;
  return list.length > 0 && html`<button onclick=${() => openDialog({
    title: what + "?", action: what, dismiss: "Back", danger: a.danger, content: html`<p>${a.effect}</p>`, run, isBatch: true,
  })}>${a.label} ${num(list.length)}…</button>`;
}

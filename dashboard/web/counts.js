// Counts of jobs: by status for the tabs of the Jobs page, and the suspended ones by what they wait for.
import { html } from "./render.js";
import { load } from "./store.js";
import { age, byName, hidden, link, num, sum } from "./parts.js";
import { find, withQuery } from "./search.js";

// The server counts for a second at a time. These limits bound the cost of one count, and of a page that stays open.
const maxSlices = 5, maxPerState = 10_000;
const states = ["waiting", "running", "failed", "canceled", "done"];

// jobCounts loads {states, statuses, waits, partial} for a filter. partial holds the states whose counts are lower bounds.
export const jobCounts = filter => load(withQuery("jobs/count", filter), { isCostly: true, async read(get, show) {
  // One request counts a small bucket. In a large one, the finished jobs would hide the others, so each state gets a search.
  const all = filter.has("state") ? { states: {}, statuses: {}, waits: [], next: "unknown" } : await get(withQuery("jobs/count", filter));
  const open = !all.next ? [] : filter.has("state") ? [filter.get("state")] : states;
  const value = { ...all, partial: new Set(open) }, recounted = {};
  for (const state of open) {
    if (!filter.has("state")) show(value);
    const part = await countState(get, filter, state);
    if (part.complete) value.partial.delete(state);
    if (!part.complete && part.jobs < (value.states[state] ?? 0)) continue;
    value.states[state] = part.jobs;
    Object.assign(value.statuses, addCounts(recounted, part.statuses)); // an undoing job can be in either of two states
    if (state === "waiting") value.waits = part.waits;
  }
  return value;
} });

async function countState(get, filter, state) {
  const q = new URLSearchParams(filter), waits = new Map(), statuses = {};
  let jobs = 0, complete = false;
  q.set("state", state);
  for (let n = 0; n < maxSlices && !complete && (state === "waiting" || jobs < maxPerState); n++) {
    const slice = await get("jobs/count?" + q);
    jobs += sum(slice.states);
    addCounts(statuses, slice.statuses);
    for (const w of slice.waits) {
      const key = `${w.kind} ${w.waits_for}`, known = waits.get(key);
      waits.set(key, { ...known && Date.parse(known.since) < Date.parse(w.since) ? known : w, jobs: w.jobs + (known?.jobs ?? 0) });
    }
    complete = !slice.next;
    q.set("cursor", slice.next);
  }
  return { jobs, statuses, complete, waits: [...waits.values()].sort((a, b) => byName(a.kind, b.kind) || Date.parse(a.since) - Date.parse(b.since)) };
}

function addCounts(total, more) {
  for (const [name, n] of Object.entries(more)) total[name] = n + (total[name] ?? 0);
  return total;
}

// atLeast formats a count, with a plus sign if it is a lower bound.
export const atLeast = (n, partial) => !partial ? num(n) : num(n < 1e5 ? n : n - n % (n < 1e6 ? 1e3 : 1e5)) + "+";

// countOf formats the count of a status, or of all jobs for the empty one.
export function countOf(value, status) {
  if (!value) return null;
  if (!status) return atLeast(sum(value.states), value.partial.size > 0);
  const counts = status === "waiting" ? value.states : value.statuses;
  return atLeast(counts[status] ?? 0, value.partial.has(states.includes(status) ? status : "waiting"));
}

// countNote explains counts that have remained incomplete.
export const countNote = c => c.at > 0 && c.value.partial.size > 0 &&
  html`<p class="note">There are too many jobs to count them all here, so a number with + is a lower bound. For exact numbers, narrow the search or run <code>catga jobs count</code>.</p>`;

// suspendedJobs lists the suspended jobs of a count by what they wait for. filter is that of the count.
export function suspendedJobs(doc, value, filter) {
  const bodies = doc.may.includes("bodies"), partial = value?.partial.has("waiting"), kinds = !filter.has("kind");
  const listOf = w => {
    const q = new URLSearchParams(filter);
    q.delete("state");
    for (const [name, v] of Object.entries({ kind: w.kind, state: !bodies && "waiting", waits_for: bodies && w.waits_for })) if (v) q.set(name, v);
    return withQuery(find("jobs", {}), q);
  };
  return value?.waits.length > 0 && html`<section class="flow"><header class="bar"><h2>Suspended jobs</h2></header>
    <table class="list suspended"><thead><tr><th class="name">Waiting for</th>${kinds && html`<th class="kind lesser">Kind</th>`}<th class="n">Jobs</th>
      <th class="n">Longest</th><th class="text">${partial ? "Oldest job found" : "Oldest job"}</th></tr></thead>
      <tbody>${value.waits.map(w => html`<tr key=${`${w.kind} ${w.waits_for}`}>
        <td class="name"><a href=${listOf(w)}><span>${w.waits_for === "job" ? "other jobs" : w.waits_for}${kinds && html`<small class="narrow">${w.kind}</small>`}</span></a></td>
        ${kinds && html`<td class="kind lesser">${link("work", w.kind)}</td>`}<td class="n">${atLeast(w.jobs, partial)}</td><td class="n">${age(w.since)}</td>
        <td class="text">${w.oldest ? link("jobs", w.oldest) : hidden}</td></tr>`)}</tbody></table></section>`;
}

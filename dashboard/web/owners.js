// The Owners page: spreads, leaders, lock holders and the dispatchers of the key partitions.
import { html } from "./render.js";
import { detail } from "./store.js";
import { age, bar, command, empty, hiddenName, highest, icon, link, num, pending, plural, up } from "./parts.js";

const view = { key: "", found: null, lock: "", tasks: new Map() };
const maxLocks = 100, maxNodes = 30;

export function Owners(doc) {
  const tick = doc.time.slice(0, 18), d = detail("owners", tick).value; // refreshed every 10 seconds
  if (!d) return html`<div><header class="bar page"><h1>Owners</h1></header>${pending(detail("owners", tick))}</div>`;
  const spreads = d.spreads ?? [];
  if (!spreads.length && !d.leaders.length && !d.keys.slots) return empty("No leaders, locks or partitions yet",
    html`<p>Spreads, leaders, lock holders and key partitions appear here.</p>`,
    command(`// Leader election: runs on one node at a time
cluster.Lead(node, "billing", run)

// Long-running tasks, balanced over the nodes
cluster.Spread(node, "scrape", scrape).Set(targets)

// FIFO per key
node.Send(ctx, cluster.Key("order-17"), Ship{})`));
  return html`<div>
    <header class="bar page"><h1>Owners</h1><span class="note">Spreads, leaders, lock holders and key partitions</span></header>
    <div class="split even figures">
      <div>${spreads.map(s => spread(doc, s, tick))}${d.leaders.length > 0 && leaders(doc, d.leaders)}</div>
      ${d.keys.slots > 0 && keys(d.keys, tick)}
    </div></div>`;
}

function spread(doc, s, tick) {
  const nodes = Object.entries(s.nodes).sort((a, b) => b[1] - a[1]), most = Math.max(highest(nodes.map(n => n[1])), 1);
  const problems = [s.failing && `${num(s.failing)} failing`, s.blocked && `${num(s.blocked)} blocked`, s.lists_differ && "lists differ"].filter(Boolean);
  return html`<section key=${s.name}><header class="bar"><h2>Spread ${s.name}</h2>
      <span class="note">${num(s.running)} of ${plural(s.keys, "task")} running</span>
      ${problems.length > 0 && html`<b class="late">${problems.join(", ")}</b>`}</header>
    ${doc.may.includes("bodies") && taskFinder(s.name, tick)}
    <table class="keys"><thead><tr><th class="name">Node</th><th class="past"><span class="unseen">Share</span></th><th class="n">Tasks</th></tr></thead>
      <tbody>${nodes.slice(0, maxNodes).map(([id, tasks]) => html`<tr key=${id}>
      <td class="name">${link("node", id)}</td><td class="past">${bar(tasks / most)}</td><td class="n">${num(tasks)}</td></tr>`)}</tbody></table>
    ${nodes.length > maxNodes && html`<p class="note">and ${plural(nodes.length - maxNodes, "more node")}</p>`}</section>`;
}

function taskFinder(name, tick) {
  const key = view.tasks.get(name) ?? "";
  const found = key && detail(`owners/task?${new URLSearchParams({ spread: name, key })}`, tick);
  return html`<div class="finder"><label class="filter">${icon("search")}<input type="search" placeholder="Find a task" aria-label="Find a task of ${name}"
      value=${key} autocomplete="off" spellcheck="false" oninput=${e => { view.tasks.set(name, e.target.value); }}/></label>
    <span class="note" aria-live="polite">${found && describeHolder(found)}</span></div>`;
}

function describeHolder({ value, error }) {
  if (error || !value) return error;
  return value.node ? html`<span>It runs on ${link("node", value.node)}.</span>` : "No node runs this task.";
}

// Elections come first, because a directory can have thousands of locks.
function leaders(doc, all) {
  const isElection = l => l.candidates?.length > 0;
  const list = all.filter(l => (l.name ?? "").includes(view.lock.trim())).sort((a, b) => isElection(b) - isElection(a));
  return html`<section><header class="bar"><h2>Leaders and locks</h2>
      ${(all.length > maxLocks || view.lock !== "") && html`<label class="filter">${icon("search")}<input type="search" placeholder="Find a lock"
        aria-label="Find a lock" value=${view.lock} autocomplete="off" spellcheck="false" oninput=${e => { view.lock = e.target.value; }}/></label>`}</header>
  <table class="leaders"><thead><tr><th class="name">Name</th><th>Holder</th><th class="n since">For</th><th class="next">Standby nodes</th></tr></thead>
  <tbody>${list.slice(0, maxLocks).map((l, i) => {
    const next = (l.candidates ?? []).filter(c => c !== l.node && doc.nodes[c] && up(doc.nodes[c]));
    return html`<tr key=${`${l.fence} ${l.name ?? i}`}><td class="name" title=${l.name}>${l.name ?? hiddenName()}</td><td>${link("node", l.node)}</td><td class="n since">${age(l.since)}</td>
      <td class="next dim">${isElection(l) ? next.join(", ") || html`<b class="late">none</b>` : "(lock)"}</td></tr>`;
  })}</tbody></table>
  ${list.length > maxLocks && html`<p class="note">and ${plural(list.length - maxLocks, "more lock")}</p>`}</section>`;
}

function keys(k, tick) {
  const key = view.key.trim();
  if (!key) view.found = null;
  else view.found = detail("owners/key/" + encodeURIComponent(key), tick).value ?? view.found; // keep the previous result while loading
  const most = highest(k.owners.map(o => o.slots)), f = view.found;
  return html`<section><header class="bar"><h2>Key partitions</h2>
      <label class="filter">${icon("search")}<input type="search" placeholder="Find a key" aria-label="Find the dispatcher of a key" value=${view.key}
        autocomplete="off" spellcheck="false" oninput=${e => { view.key = e.target.value; }}/></label></header>
    <p class="note" aria-live="polite">${f ? html`<span>Key <b>${f.key}</b> is in partition ${f.slot}, which is dispatched by ${link("node", f.node)}.</span>`
      : "Keys hash to partitions. One node dispatches each partition, so the messages of a key run in order."}</p>
    <table class="keys"><thead><tr><th class="name">Node</th><th class="past"><span class="unseen">Share</span></th><th class="n">Partitions</th></tr></thead>
      <tbody>${k.owners.slice(0, maxNodes).map(o => html`<tr key=${o.node} class=${f?.node === o.node ? "on" : ""}>
      <td class="name">${link("node", o.node)}</td><td class="past">${bar(o.slots / most)}</td><td class="n">${num(o.slots)}</td></tr>`)}</tbody></table>
    ${k.owners.length > maxNodes && html`<p class="note">and ${plural(k.owners.length - maxNodes, "more node")}</p>`}</section>`;
}

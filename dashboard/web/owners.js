// The Owners page: spreads, leaders, lock holders and the dispatchers of the key partitions.
import { html } from "./render.js";
import { load } from "./store.js";
import { age, bar, command, empty, filter, heading, hidden, highest, link, local, num, pending, plural, up } from "./parts.js";
import { findingsOf } from "./cluster.js";

const maxLocks = 100, maxNodes = 30, pace = { every: 10e3 };

export function Owners(doc) {
  const owners = load("owners", pace), d = owners.value, top = [heading("Owners", "Spreads, leaders, lock holders and key partitions"), findingsOf(doc)];
  if (!d) return html`<div>${top}${pending(owners)}</div>`;
  const spreads = d.spreads ?? [];
  if (!spreads.length && !d.leaders.length && !d.keys.slots) return empty("No leaders, locks or partitions yet",
    html`<p>Spreads, leaders, lock holders and key partitions appear here.</p>`,
    command(`// Leader election: runs on one node at a time
cluster.Lead(node, "billing", run)

// Long-running tasks, balanced over the nodes
cluster.Spread(node, "scrape", scrape).Set(targets)

// FIFO per key
node.Send(ctx, cluster.Key("order-17"), Ship{})`));
  return html`<div>${top}
    <div class="split even figures">
      <div>${spreads.map(s => spread(doc, s))}${d.leaders.length > 0 && leaders(doc, d.leaders)}</div>
      ${d.keys.slots > 0 && keys(d.keys)}
    </div></div>`;
}

// finder renders a search field. Its text is in local()[name].
const finder = (what, name) => filter(what, local()[name] ?? "", text => { local()[name] = text; });

// shares lists the nodes with the most of something. all has pairs of a node and its count.
function shares(what, all, marked) {
  const most = highest(all.map(([, n]) => n));
  return [html`<table class="keys"><thead><tr><th class="name">Node</th><th class="past"><span class="unseen">Share</span></th><th class="n">${what}</th></tr></thead>
    <tbody>${all.sort((a, b) => b[1] - a[1]).slice(0, maxNodes).map(([id, n]) => html`<tr key=${id} class=${id === marked && "on"}>
      <td class="name">${link("node", id)}</td><td class="past">${bar(n / most)}</td><td class="n">${num(n)}</td></tr>`)}</tbody></table>`,
  all.length > maxNodes && html`<p class="note">and ${plural(all.length - maxNodes, "more node")}</p>`];
}

function spread(doc, s) {
  const problems = [s.failing && `${num(s.failing)} failing`, s.blocked && `${num(s.blocked)} blocked`, s.lists_differ && "lists differ"].filter(Boolean);
  return html`<section key=${s.name}><header class="bar"><h2>Spread ${s.name}</h2>
      <span class="note">${num(s.running)} of ${plural(s.keys, "task")} running</span>
      ${problems.length > 0 && html`<b class="late">${problems.join(", ")}</b>`}</header>
    ${doc.may.includes("bodies") && taskFinder(s.name)}${shares("Tasks", Object.entries(s.nodes))}</section>`;
}

function taskFinder(spread) {
  const key = local()["task " + spread], d = key ? load(`owners/task?${new URLSearchParams({ spread, key })}`, pace) : {};
  return html`<div class="finder">${finder(`Find a task of ${spread}`, "task " + spread)}<span class="note" aria-live="polite">
    ${d.error || d.value && (d.value.node ? ["It runs on ", link("node", d.value.node), "."] : "No node runs this task.")}</span></div>`;
}

// Elections come first, because a directory can have thousands of locks.
function leaders(doc, all) {
  const isElection = l => l.candidates?.length > 0;
  const list = all.filter(l => (l.name ?? "").includes(local().lock?.trim() ?? "")).sort((a, b) => isElection(b) - isElection(a));
  return html`<section><header class="bar"><h2>Leaders and locks</h2>
      ${(all.length > maxLocks || local().lock) && finder("Find a lock", "lock")}</header>
  <table class="leaders"><thead><tr><th class="name">Name</th><th>Holder</th><th class="n since">For</th><th class="next">Standby nodes</th></tr></thead>
  <tbody>${list.slice(0, maxLocks).map((l, i) => {
    const next = (l.candidates ?? []).filter(c => c !== l.node && doc.nodes[c] && up(doc.nodes[c]));
    return html`<tr key=${`${l.fence} ${l.name ?? i}`}><td class="name">${l.name ?? hidden}</td><td class="wraps">${link("node", l.node)}</td><td class="n since">${age(l.since)}</td>
      <td class="next dim wraps">${isElection(l) ? next.join(", ") || html`<b class="late">none</b>` : "(lock)"}</td></tr>`;
  })}</tbody></table>
  ${list.length > maxLocks && html`<p class="note">and ${plural(list.length - maxLocks, "more lock")}</p>`}</section>`;
}

function keys(k) {
  const key = local().key?.trim(), d = key ? load("owners/key/-?key=" + encodeURIComponent(key), pace) : {}, f = !d.error && d.value;
  return html`<section><header class="bar"><h2>Key partitions</h2>${finder("Find a key", "key")}</header>
    <p class="note" aria-live="polite">${f ? html`<span>Key <b>${f.key}</b> is in partition ${f.slot}, which is dispatched by ${f.node ? link("node", f.node) : "no node"}.</span>`
      : d.error || "Keys hash to partitions. One node dispatches each partition, so the messages of a key run in order."}</p>
    ${shares("Partitions", k.owners.map(o => [o.node, o.slots]), f?.node)}</section>`;
}

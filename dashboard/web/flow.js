// Parts of the page of a kind: its pause, its last error, its limits, its largest lanes, and its hot and failing keys.
import { html } from "./render.js";
import { post, load } from "./store.js";
import { age, at, dur, hidden, icon, lasting, num, openDialog, option, plural, send, some, until } from "./parts.js";
import { find } from "./search.js";

// ---- Pausing -----------------------------------------------------------------------------

// pausedKinds returns the cluster-wide pauses.
export const pausedKinds = () => load("paused").value?.kinds || [];

export const pauseNotice = (p, href) => html`<a key=${"paused " + p.kind} class="finding warn" href=${href}>${icon("paused")}<h2>${p.kind} is paused in the whole cluster</h2>
  <p>Since ${at(p.since)}. The pause survives restarts and applies to new nodes.
    ${p.unconfirmed && ` It is not confirmed by ${p.unconfirmed.join(", ")}.`}</p>${lasting(p.since)}</a>`;

// pauseButton pauses or resumes a kind. Resuming ends both the cluster-wide pause and the pauses on single nodes.
export function pauseButton(doc, name, inCluster) {
  const onNodes = doc.kinds[name]?.paused > 0, path = "kinds/" + encodeURIComponent(name);
  if (inCluster || onNodes) return html`<button class="primary" onclick=${() => openDialog({
    title: `Resume ${name}?`, action: "Resume", content: html`<p>The nodes start draining the backlog.</p>`,
    run: () => Promise.all([inCluster && post(path + "/resume", { persistent: true }), onNodes && post(path + "/resume", {})]).then(() => `${name} was resumed.`),
  })}>Resume…</button>`;
  return html`<button onclick=${() => openDialog({
    title: `Pause ${name}?`, action: "Pause", run: send(path + "/pause", form => ({ persistent: form.get("scope") === "cluster" }), `${name} was paused.`),
    content: [html`<p>No node starts new messages of this kind until you resume it. Running handlers finish, and new messages wait in the queue.</p>`,
      option("scope", "cluster", "In the whole cluster, also after restarts and on new nodes", true),
      option("scope", "nodes", "On the current nodes, until each of them restarts")],
  })}>Pause…</button>`;
}

// ---- Failures ----------------------------------------------------------------------------

// lastError shows why a kind, or one of its messages, keeps failing. The list of keys knows an error before that counts as a failure.
export function lastError(kind, withKeys) {
  const f = kind?.failure ?? (withKeys && kind?.keys?.find(k => k.error));
  return f?.error && html`<section class="flow"><header class="bar wrap"><h2>Last error</h2>
    ${f.message_id && html`<span class="dim">of <bdi>${f.message_id}</bdi></span>`}</header><pre class="body error" tabindex="0">${f.error}</pre></section>`;
}

// ---- Limits, lanes and keys --------------------------------------------------------------

const bottlenecks = {
  "kind-rate": "the rate limit of the kind", "lane-rate": "the rate limit of the lane", "lane-concurrency": "the concurrency limit of the lane",
  "cluster-limit": "the cluster limit", slots: "a lack of free handler slots", "per-lane": "a PerLane function that has returned no valid limit",
  backoff: "too many events in backoff", "lane-paused": "the pause of the lane", "shared-limit": "a shared limit that is full on every node",
};
const bottleneck = x => bottlenecks[x.held_by] ?? x.held_by;
const rateLimit = x => x.rate > 0 && `${num(x.rate)} per ${{ 1e3: "second", 60e3: "minute", 3600e3: "hour" }[x.per_ms] ?? dur(x.per_ms)}`;
const joined = (...parts) => parts.filter(Boolean).join(", ");

export function limits(name, f) {
  const own = joined(f.rate > 0 && `rate limit ${rateLimit(f)}`, f.cluster_limit > 0 && `at most ${num(f.cluster_limit)} running`, f.lanes > 1 && plural(f.lanes, "active lane"));
  return html`<section class="flow figures"><header class="bar"><h2>Limits and lanes</h2><span class="note">${own}</span></header>
    <p>${f.held_by ? [icon("paused"), " Held back by ", html`<b>${bottleneck(f)}</b>`, f.held_since && [" ", lasting(f.held_since)], ".",
      f.drain_ms > 0 && ` At that rate, the backlog drains in ${dur(f.drain_ms)}.`] : "No limit is holding messages back."}
      ${f.paused > 0 && ` Paused lanes hold ${plural(f.paused, "message")}, which the backlog does not include.`}
      ${f.unlimited && html`<span class="late"> The limits do not apply on ${f.unlimited.join(", ")}.</span>`}</p>
    ${f.largest.length > 0 && html`<table class="list lanes"><thead><tr><th class="name">Largest lanes</th><th class="n">Waiting</th><th class="n lesser">Running</th>
      <th class="n">Oldest</th><th class="n" title="How long the lane's rate limit takes to release its present backlog">Drains in</th><th class="text lesser">Limits</th><th class="lesser">Held back by</th></tr></thead>
      <tbody>${f.largest.map((l, i) => html`<tr key=${l.lane ?? i}>
        <td class="name">${l.lane ? html`<a href=${find("queued", { kind: name, lane: l.lane })}><span>${l.lane}</span></a>` : l.lane === "" ? html`<span class="dim">no lane</span>` : hidden}</td>
        <td class="n">${l.full && html`<b class="bad">full </b>`}${l.held_by === "lane-paused" && html`<b>paused </b>`}${some(l.waiting)}</td><td class="n lesser">${some(l.running)}</td><td class="n">${l.oldest && age(l.oldest)}</td>
        <td class="n">${l.drain_ms > 0 && dur(l.drain_ms)}</td>
        <td class="text dim lesser">${joined(l.concurrency > 0 && `${num(l.concurrency)} at a time`, rateLimit(l), l.weight > 1 && `weight ${l.weight}`)}</td>
        <td class="lesser">${l.held_by && [bottleneck(l), l.held_since && html`<span class="dim"> ${lasting(l.held_since)}</span>`]}</td></tr>`)}</tbody></table>`}</section>`;
}

export const keys = (list, listed) => html`<section class="flow figures"><header class="bar"><h2>Hot and failing keys</h2></header>
  <table class="list lanes"><thead><tr><th class="name">Key</th><th class="n">Waiting</th><th class="n">Oldest</th><th class="text">First message</th></tr></thead>
    <tbody>${list.map((k, i) => html`<tr key=${k.key ?? i}>
      <td class="name">${k.key && listed ? html`<a href=${find("queued", { key: k.key })}><span>${k.key}</span></a>` : k.key ?? hidden}</td>
      <td class="n">${num(k.waiting)}</td><td class="n">${k.oldest && age(k.oldest)}</td>
      <td class="text wraps">${k.attempts > 0 && [html`<b class="late">Failing</b>`, k.failing_since && [" ", lasting(k.failing_since)], `: ${plural(k.attempts, "attempt")}`,
        k.retry_at && [", the next ", until(k.retry_at)], (k.message_id || k.error) && html`<p class="dim"><bdi>${k.message_id}</bdi>: ${k.error}</p>`]}</td></tr>`)}</tbody></table></section>`;

// The Consumer groups page: the lag of each subscription, how close it is to losing events, and rewind and skip. The page
// of one group adds its stuck events.
import { html } from "./render.js";
import { post, load } from "./store.js";
import { age, ago, bytes, command, empty, heading, icon, meter, num, openDialog, option, pending, plural, some, to, trail, until } from "./parts.js";
import { findingsOf } from "./cluster.js";
import { lastError, pausedKinds } from "./flow.js";
import { stuckEvents } from "./queued.js";

export function Groups(doc) {
  const d = load("groups"), list = d.value?.subscriptions;
  if (list?.length === 0) return empty("No consumer groups yet", html`<p>Each consumer group receives every event that it subscribes to, and appears here with its lag.</p>`,
    command(`cluster.Subscribe(node, "billing", bill)
node.Publish(ctx, OrderPaid{ID: 17})`));
  return html`<div>
    ${heading("Consumer groups", "Lag is the number of events that a group has not handled yet")}${findingsOf(doc)}${pending(d)}
    ${list && subscriptions(doc, list, s => to("groups", s.group))}
  </div>`;
}

export function Group(doc, name) {
  const d = load("groups"), list = d.value?.subscriptions.filter(s => s.group === name);
  if (list?.length === 0) return empty(`There is no consumer group ${name}`, html`<p><a href="#/groups">All consumer groups</a></p>`);
  const failures = list?.map(s => doc.kinds[s.kind]?.retrying > 0 && lastError(load("kinds/" + encodeURIComponent(s.kind), { every: 10e3 }).value, true));
  return html`<div>
    ${heading(trail("#/groups", "Consumer groups", name))}${findingsOf(doc, f => list?.some(s => s.kind === f.kind))}${pending(d)}
    ${list && [html`<section class="flow">${subscriptions(doc, list, s => to("work", s.kind))}</section>`, failures, stuckEvents(doc, { group: name })]}
  </div>`;
}

function subscriptions(doc, list, href) {
  const paused = new Set(pausedKinds().map(p => p.kind)), seek = doc.may.includes("seek");
  return html`<table class="list groups figures"><thead><tr><th class="name">Group</th><th class="pattern lesser">Events</th><th class="n">Lag</th><th class="n">Oldest</th>
      <th class="n lesser" title="Events that have failed and wait for a retry">Stuck</th>
      <th class="risk lesser">Retention used</th><th class="lost lesser">Lost</th><th class="n lesser">Nodes</th>${seek && html`<th class="act"><span class="unseen">Actions</span></th>`}</tr></thead>
      <tbody>${list.map(s => html`<tr key=${s.kind}>
        <td class="name"><a href=${href(s)}>${icon(...status(s, paused.has(s.kind), doc.kinds[s.kind]))}<span>${s.group}<small class="narrow"> ${s.pattern}</small></span></a></td>
        <td class="pattern lesser">${s.pattern}${s.stream && html`<span class="dim"> in ${s.stream}</span>`}</td>
        <td class="n">${some(s.lag)}</td><td class="n">${s.oldest && age(s.oldest)}</td>
        <td class="n lesser late">${some(doc.kinds[s.kind]?.retrying)}</td><td class="risk wraps lesser">${retention(s)}</td>
        <td class="lost lesser">${s.lost > 0 && [html`<b class="bad">${num(s.lost)}</b>`, s.lost_at && html`<span class="dim"> ${ago(s.lost_at)}</span>`]}</td>
        <td class="n lesser">${s.nodes ? num(s.nodes) : html`<b class="bad">none</b>`}</td>
        ${seek && html`<td class="act"><span class="actions"><button aria-label="Rewind ${s.kind}" onclick=${() => askSeek("rewind", s)}>Rewind…</button>
          <button aria-label="Skip ${s.kind}" onclick=${() => askSeek("skip", s)}>Skip…</button></span></td>`}</tr>`)}</tbody></table>`;
}

function status(s, pausedInCluster, kind) {
  if (s.error) return ["bad", "unreadable"];
  if (s.retention_used >= 1) return ["bad", atLimit(s)];
  if (s.at_risk) return ["warn", "far behind"];
  if (!s.nodes) return ["warn", "down"];
  return s.paused || pausedInCluster ? ["paused", "paused"] : kind?.retrying > 0 ? ["warn", "has stuck events"] : ["online"];
}

const atLimit = s => s.stream || !s.nodes ? "losing events" : "stream is full";

function retention(s) {
  if (s.error) return html`<span class="problem" title=${s.error}>${s.error}</span>`;
  const limits = s.retention_used >= 1 ? atLimit(s) : (s.expires || s.headroom_bytes >= 0) && ["used up ", s.expires && until(s.expires),
    s.headroom_bytes >= 0 && `${s.expires ? " or " : ""}after ${bytes(s.headroom_bytes)} more`];
  return s.lag > 0 && html`<span class="usage">${meter(s.retention_used, s.at_risk)}<span class=${s.at_risk ? "late" : "dim"}>${limits}</span></span>`;
}

const seeks = {
  rewind: { word: "Rewind", farthest: "beginning", all: "All retained events", part: "Events published since",
    effect: "The group handles the selected events again, with all side effects that its handlers have." },
  skip: { word: "Skip", farthest: "end", all: "All events so far", part: "Events published before", danger: true,
    effect: "The group never handles the selected events, and they do not become dead letters. A rewind brings them back while they are retained." },
};

function askSeek(action, s) {
  const { word, farthest, all, part, effect, danger } = seeks[action];
  const choosePart = (_, input) => { input.form.elements.range.value = "part"; };
  openDialog({
    title: `${word} ${s.kind}?`, action: word, danger,
    content: [html`<p>The subscription to <b>${s.pattern}</b> has a lag of ${plural(s.lag, "event")}. ${effect}</p>`,
      option("range", "part", part),
      html`<div class="field indented"><input type="datetime-local" name="time" step="1" aria-label=${part} oninput=${choosePart}/></div>`,
      option("range", "all", all)],
    run: async (_, form) => {
      if (form.get("range") === "part" && !form.get("time")) throw new Error("Enter a time.");
      const time = form.get("range") === "all" ? farthest : new Date(form.get("time")).toISOString();
      const { unchanged } = await post("groups/" + action, { group: s.group, subscriptions: [s.kind], to: time });
      return unchanged ? `Nothing to ${action}: ${s.kind} has no such events.` : `${s.kind} ${action === "skip" ? "has skipped the" : "repeats any"} selected events.`;
    },
  });
}

// The Streams page: the size and retention of each JetStream stream and bucket, and changing them.
import { html } from "./render.js";
import { post, load } from "./store.js";
import { age, heading, meter, openDialog, pending, some } from "./parts.js";
import { findingsOf } from "./cluster.js";

const purposes = {
  work: "work queues", mail: "mailboxes", later: "delays, retries and schedules", fanout: "broadcasts", keys: "keyed messages", dead: "dead letters",
  topics: "topic history", events: "published events", lanes: "lanes", waits: "suspended jobs", jobs: "job records", members: "membership",
  heartbeats: "failure detection", locks: "locks and elections",
};

const sizeUnits = { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 }, ageUnits = { s: 1e3, min: 60e3, h: 3600e3, d: 86400e3 };

// format uses the largest unit that is not larger than v. With exact, v must also be a multiple of it.
function format(v, units, exact) {
  if (v < 0) return "unlimited";
  const [name, size] = Object.entries(units).findLast(([, size]) => v >= size && (!exact || v % size === 0)) ?? Object.entries(units)[0];
  return `${exact ? v / size : +(v / size).toFixed(1)} ${name}`.trim();
}

export const size = bytes => format(bytes, sizeUnits);

export const usage = ({ bytes, max_bytes: max }) => html`<span class="usage">${meter(Math.max(0, bytes / max), max > 0 && bytes > 0.8 * max)}
  <span>${size(bytes)}${max > 0 && html`<span class="dim"> of ${size(max)}</span>`}</span></span>`;

function parse(text, units, label) {
  if (text.trim().toLowerCase() === "unlimited") return -1;
  const [, number, name] = /^\s*(\d+(?:\.\d+)?)\s*([a-z]*)\s*$/i.exec(text.replace(/,(?=\d{3}\b)/g, "")) ?? [];
  const v = Math.round(number * Object.entries(units).find(([unit]) => unit.toLowerCase() === name?.toLowerCase())?.[1]), names = Object.keys(units).join(", ");
  if (!Number.isSafeInteger(v) || v <= 0) throw new Error(`${label}: enter a positive number${names && ` with one of the units ${names}`}.`);
  return v;
}

export function Streams(doc) {
  const d = load("streams", { every: 5000 }), list = d.value?.streams, may = doc.may.includes("configure");
  return html`<div>
    ${heading("Streams", "What the cluster stores in NATS, and for how long")}${findingsOf(doc)}${pending(d)}
    ${list && html`<table class="list streams figures"><thead><tr><th class="name">Stream</th><th class="purpose lesser">Holds</th><th class="n lesser">Messages</th>
      <th class="size">Size</th><th class="n lesser">Oldest</th><th class="n">Retention</th><th class="n lesser">Per subject</th><th class="n lesser">Replicas</th>
      ${may && html`<th class="act"><span class="unseen">Actions</span></th>`}</tr></thead>
      <tbody>${list.map(s => html`<tr key=${s.name}><td class="name" title=${s.nats_name}>${s.name}</td>
        <td class="purpose dim lesser">${s.name.startsWith("state.") ? "state store" : purposes[s.name]}</td><td class="n lesser">${some(s.messages)}</td>
        <td class="size">${usage(s)}</td>
        <td class="n lesser">${s.oldest && age(s.oldest)}</td><td class="n">${s.max_age_ms > 0 && format(s.max_age_ms, ageUnits)}</td>
        <td class="n lesser">${s.max_per_subject > 1 && s.max_per_subject.toLocaleString("en-US")}</td><td class="n lesser">${s.replicas}</td>
        ${may && html`<td class="act"><span class="actions"><button aria-label="Change ${s.name}" onclick=${() => askLimits(doc, s)}>Change…</button></span></td>`}</tr>`)}</tbody></table>`}
  </div>`;
}

const forceEffect = "Messages beyond the retention or the count are deleted permanently. A stream above its size refuses new messages or, " +
  "like topics, deletes its oldest.";
const force = html`<label class="option"><input type="checkbox" name="force"/>Apply anyway. ${forceEffect}</label>`;

function askLimits(doc, s) {
  const expires = ["fanout", "dead", "topics", "events"].includes(s.name) || s.name.startsWith("state.");
  const fields = [["max_bytes", "Size limit", sizeUnits], expires && ["max_age_ms", "Retention", ageUnits],
    ["mail", "topics"].includes(s.name) && ["max_per_subject", s.name === "mail" ? "Messages per node and kind" : "Messages per topic", { "": 1 }]].filter(Boolean);
  const inputs = fields.map(([name, label, units]) => html`<label class="field"><span>${label}</span>
    <input name=${name} value=${format(s[name], units, true)} required autocomplete="off" spellcheck="false"/></label>`);
  const note = html`<p>The limits take effect immediately and survive restarts.${expires && " Messages are removed when they reach the retention age."}</p>`;
  const question = { title: `Change the limits of ${s.name}`, action: "Save", content: [note, inputs] };
  question.run = async (_, form) => {
    const limits = Object.fromEntries(fields.map(([name, label, units]) => [name, parse(form.get(name), units, label)]).filter(([name, v]) => v !== s[name]));
    if (!Object.keys(limits).length) return `${s.name} already has these limits.`;
    const after = await post("streams/" + encodeURIComponent(s.name), { ...limits, force: form.has("force") }).catch(e => {
      question.content = [note, inputs, e.code === "would_discard" && doc.may.includes("discard") && force];
      throw e;
    });
    const isOver = after.max_bytes > 0 && after.bytes > after.max_bytes;
    return `The limits of ${s.name} were changed. It holds ${size(after.bytes)}${isOver ? ", and refuses new messages until it is below its limit" : ""}.`;
  };
  openDialog(question);
}

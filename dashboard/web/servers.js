// The Servers page: the NATS servers, and whether the cluster would survive the failure of one.
import { html } from "./render.js";
import { current } from "./store.js";
import { heading, icon, num, plural } from "./parts.js";
import { findingsOf } from "./cluster.js";
import { size } from "./streams.js";

const icons = { up: "online", lagging: "warn", stalled: "bad", down: "lost", unknown: "silent" };

function outlook(doc, servers) {
  if (!current() || !servers.length) return "Whether the cluster would survive a server failure is unknown.";
  if (doc.tolerated_failures) return `The cluster would survive ${plural(doc.tolerated_failures, "server failure")}.`;
  return "The cluster would not survive the next server failure.";
}

function role(s) {
  if (s.leads) return `leader of ${plural(s.leads, "stream")}`;
  if (s.state === "down" || !current()) return "";
  return s.replicas ? "follower" : "no replicas";
}

const row = s => html`<tr key=${s.name}>
  <td class="name">${icon(icons[s.state])}${s.name}</td>
  <td class="status">${s.state}</td>
  <td class="lesser">${role(s)}</td>
  <td class="dim lesser">${s.version}</td>
  <td class="n">${current() && s.state !== "down" && `${num(s.current)} of ${num(s.replicas)}`}</td>
  <td class="n lesser">${size(s.bytes)}</td>
  <td class="n lesser">${size(s.reserved_bytes)}</td></tr>`;

export function Servers(doc) {
  const servers = doc.servers ?? [];
  return html`<div>
    ${heading("Servers", outlook(doc, servers))}${findingsOf(doc)}
    <table class="list servers figures"><thead><tr><th class="name">NATS server</th><th class="status">State</th>
      <th class="lesser">Role</th><th class="lesser">Version</th><th class="n">Current replicas</th>
      <th class="n lesser">Stored</th><th class="n lesser">Reserved</th></tr></thead>
      <tbody>${servers.map(row)}</tbody></table>
    <p class="note">The figures cover the streams of this cluster. A stream reserves its size limit on each of its servers.</p>
  </div>`;
}

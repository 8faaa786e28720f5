// The Servers page: the NATS servers, and whether the cluster would survive the failure of one.
import { html } from "./render.js";
import { icon, num, plural } from "./parts.js";
import { finding, groupByCause, pageOf } from "./cluster.js";
import { size } from "./streams.js";

const icons = { up: "online", lagging: "warn", stalled: "bad", down: "lost" };

function outlook(doc, servers) {
  if (doc.stale_since || !servers.length) return "The state of the servers is unknown, because the streams do not respond.";
  if (doc.tolerated_failures) return `The cluster would survive ${plural(doc.tolerated_failures, "server failure")}.`;
  return "The cluster would not survive the next server failure.";
}

function role(s) {
  if (s.leads) return `leader of ${plural(s.leads, "stream")}`;
  if (s.state === "down") return "";
  return s.replicas ? "follower" : "no replicas";
}

const row = s => html`<tr key=${s.name}>
  <td class="name" title=${s.name}>${icon(icons[s.state])}${s.name}</td>
  <td class="status">${s.state}</td>
  <td class="lesser">${role(s)}</td>
  <td class="dim lesser">${s.version}</td>
  <td class="n">${num(s.current)} of ${num(s.replicas)}</td>
  <td class="n lesser">${size(s.bytes)}</td>
  <td class="n lesser">${size(s.reserved_bytes)}</td></tr>`;

export function Servers(doc) {
  const servers = doc.servers ?? [];
  const findings = doc.findings.filter(f => pageOf(f) === "#/servers");
  return html`<div>
    <header class="bar page"><h1>Servers</h1><span class="note" role="status">${outlook(doc, servers)}</span></header>
    ${findings.length > 0 && html`<div class="findings">${groupByCause(findings).flatMap(entry => entry.map((f, i) => finding(f, "#/doctor", i > 0)))}</div>`}
    <table class="list servers figures"><thead><tr><th class="name">NATS server</th><th class="status">State</th>
      <th class="lesser">Role</th><th class="lesser">Version</th><th class="n">Current replicas</th>
      <th class="n lesser">Stored</th><th class="n lesser">Reserved</th></tr></thead>
      <tbody>${servers.map(row)}</tbody></table>
    <p class="note">The figures cover the streams of this cluster. A stream reserves its size limit on each of its servers.</p>
  </div>`;
}

// The Schedules page: the last and the next run of each schedule, and triggering one by hand.
import { html } from "./render.js";
import { detail, post } from "./store.js";
import { ago, announce, announcement, command, empty, link, openDialog, pending, until } from "./parts.js";

const view = { again: 0 };

export function Schedules(doc) {
  const d = detail("owners", `${Math.floor(Date.parse(doc.time) / 5000)} ${view.again}`), list = d.value?.schedules, run = doc.may.includes("run");
  if (list?.length === 0 && !d.error) return empty("No schedules yet", html`<p>A schedule sends one message per tick for the whole cluster.</p>`,
    command(`node.Schedule(ctx, "nightly", "0 3 * * *", Report{})`));
  return html`<div>
    <header class="bar page"><h1>Schedules</h1><span class="note" role="status">${announcement()}</span></header>
    ${(!list || d.error) && pending(d, () => { view.again++; })}
    ${list && html`<table class="list schedules figures"><thead><tr><th class="name">Name</th><th class="lesser">When</th><th class="lesser">Sends</th>
      <th class="n time">Last tick</th><th class="n time lesser">Last finished run</th><th class="n time">Next tick</th>${run && html`<th class="act"><span class="unseen">Actions</span></th>`}</tr></thead>
      <tbody>${list.map(s => html`<tr key=${s.name}><td class="name">${s.name}</td>
        <td class="dim lesser">${s.spec}${!s.spec.startsWith("@every") && ` ${s.zone ?? "UTC"}`}</td><td class="lesser">${link("work", s.kind)}</td>
        <td class="n time">${s.last ? ago(s.last) : html`<span class="dim" title="No tick is recorded">none</span>`}</td>
        <td class="n time lesser">${s.finished ? ago(s.finished) : html`<span class="dim">unknown</span>`}</td>
        <td class="n time">${s.next && until(s.next)}</td>
        ${run && html`<td class="act"><span class="actions"><button aria-label="Run now: ${s.name}" onclick=${() => askTrigger(s)}>Run now…</button></span></td>`}</tr>`)}</tbody></table>`}
  </div>`;
}

const askTrigger = s => openDialog({
  title: `Run ${s.name} now?`, action: "Run now",
  content: html`<p>This sends one extra <b>${s.kind}</b> message. The scheduled runs do not move.</p>`,
  run: async () => {
    await post("schedules/trigger", { name: s.name });
    view.again++;
    announce(`${s.name} was triggered.`);
  },
});

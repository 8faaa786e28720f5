// The Queued page: find the messages that are waiting, run or drop one, or purge all that match a filter.
import { html } from "./render.js";
import { get, post, refresh, load } from "./store.js";
import { ago, at, disclose, heading, here, hidden, icon, link, local, messageBody, num, openDialog, pairs, some, to, until } from "./parts.js";
import { field, find, kindField, pager, params, pick, search, searchForm, searchStatus, stateTabs, withQuery, nextOf } from "./search.js";
import { hasEnded, offers } from "./jobs.js";

const selectors = { kind: "Kind", group: "Group", key: "Key", lane: "Lane", id: "ID", header: "Header", node: "Mailbox" };
const icons = { ready: "left", delayed: "paused", retrying: "warn" };

export function Queued(doc) {
  const q = params(), may = action => doc.may.includes(action);
  const filter = pick(q, ...Object.keys(selectors), "state"), selective = Object.keys(selectors).some(name => q.has(name));
  const s = searchMessages(pick(q, ...filter.keys(), "cursor"));
  const groups = [...new Set(Object.keys(doc.kinds).flatMap(kind => /^(.+?)\.(?:on|from)\./.exec(kind)?.[1] ?? []))];
  return html`<div>
    ${heading("Queued", "Messages that wait for their turn, their due time or a retry")}
    ${searchForm(here(), ["state"], kindField(doc, q),
      may("bodies") && [field(q, "key", "Key"), field(q, "lane", "Lane"), field(q, "id", "Message ID"), field(q, "header", "Header", { hint: "Name=value" })],
      (q.has("group") || groups.length > 0) && field(q, "group", "Consumer group"),
      q.has("node") && field(q, "node", "Mailbox of node"))}
    <div class="tools">${stateTabs(q, Object.keys(icons))}
      ${may("discard") && html`<div class="actions">${!selective && html`<span class="dim lesser">To purge, search first.</span>`}
        <button disabled=${!selective} onclick=${() => askPurge(filter)}>Purge…</button></div>`}</div>
    ${!may("bodies") && html`<p class="note">You do not have permission to see the IDs, keys, lanes, headers and bodies of messages.</p>`}
    ${messageTable(s, may)}
    ${searchStatus(s, String(filter) ? "No queued message matches. Running messages are not listed." : "No messages are waiting.")}
    ${s.at > 0 && groups.length > 0 && !["group", "kind", "lane", "node"].some(name => q.has(name)) && html`<p class="none">Events are searched by consumer group:
      ${groups.map(group => [" ", html`<a class="chip" href=${withQuery(here(), new URLSearchParams([...filter, ["group", group]]))}>${group}</a>`])}</p>`}
    ${pager(nextOf(s))}
  </div>`;
}

const searchMessages = q => Object.assign(search("queued", "messages", q, m => m.ref === local().open), { q });

// stuckEvents lists the events that have failed and wait for a retry. The filter selects a group or a subscription.
export function stuckEvents(doc, filter) {
  const s = searchMessages(new URLSearchParams({ ...filter, state: "retrying" }));
  return html`<section class="flow"><header class="bar"><h2>Stuck events</h2><a class="button" href=${find("queued", filter)}>All waiting events</a></header>
    ${s.items.length > 0 && html`<p>These events have failed and wait for a retry. Each holds up the later events of its key. Open one to act on it.</p>`}
    ${messageTable(s, action => doc.may.includes(action))}
    ${searchStatus(s, "No event is waiting for a retry.")}
    ${nextOf(s) && html`<p class="pager"><a class="button" href=${withQuery(to("queued"), s.q)}>Show all stuck events</a></p>`}</section>`;
}

const messageTable = (s, may) => s.items.length > 0 && html`<table class="list queued">
  <thead><tr><th class="name">Kind</th><th class="status">State</th><th class="target lesser">Key or lane</th><th class="lesser">Body</th>
    <th class="n tries lesser">Failures</th><th class="n time lesser">Sent</th><th class="n time">Due</th></tr></thead>
  <tbody>${s.items.map(m => messageRows(m, may, s.q))}</tbody></table>`;

// jobOf returns the job of a message once it has loaded, if there is one.
function jobOf(m) {
  const j = m.id && !m.group && load("job?optional=true&id=" + encodeURIComponent(m.id), { every: 10e3 }).value;
  return j?.kind === m.kind && j;
}

function messageRows(m, may, q) {
  const open = local().open === m.ref, job = open && jobOf(m);
  const isNeeded = job && !hasEnded(job) && !offers(job, "cancel"); // a drop cancels the job
  // The link leaves out the state, so that it also finds the messages behind a failing one.
  const narrow = (name, value) => value &&
    html`<a class="chip" href=${find("queued", { ...Object.fromEntries(q), cursor: "", state: "", [name]: value })}>${name} <bdi>${value}</bdi></a>`;
  return [html`<tr key=${m.ref}>
    <td class="name">${disclose(m.ref, m.kind)}</td>
    <td class="status"><span class="state">${icon(icons[m.state])}${m.state}</span></td>
    <td class="target lesser">${narrow("key", m.key)}${narrow("lane", m.lane)}${narrow("node", m.node)}</td>
    <td class="peek lesser">${may("bodies") ? m.body?.slice(0, 200) : hidden}</td>
    <td class="n tries lesser">${some(m.failures)}</td><td class="n time dim lesser">${ago(m.sent)}</td><td class="n time">${m.due && until(m.due)}</td></tr>`,
  open && html`<tr key=${m.ref + " open"} class="opened"><td colspan=${innerWidth > 760 ? 7 : 3}><div class="letter">${messageBody(m)}
    ${pairs([job ? ["Job", [link("jobs", job.id), isNeeded && " needs this message for its undos. Open it to skip one."]] : ["ID", m.id],
      ["Kind", link("work", m.kind)], ["Event", m.event], ["Key", m.key], ["Lane", m.lane], ["Sent", [at(m.sent), m.from && [" by ", link("node", m.from)]]],
      ["Failures", some(m.failures)], ["Due", m.due && at(m.due)], ...Object.entries(m.header ?? {})])}
    <div class="actions">${may("run") && m.state !== "ready" && html`<button onclick=${() => askRun(m)}>Run now…</button>`}
      ${may("discard") && !m.drop_only && html`<button onclick=${() => askDeadLetter(m)}>Dead-letter…</button>`}
      ${may("discard") && !isNeeded && html`<button onclick=${() => askDrop(m, job)}>Drop…</button>`}</div></div></td></tr>`];
}

const apply = (action, m, result) => async () => {
  await post("queued/" + action, { ref: m.ref });
  local().open = null;
  return `The message ${m.id ?? `of ${m.kind}`} ${result}.`;
};

const askRun = m => openDialog({
  title: "Run this message now?", action: "Run now", run: apply("run", m, "is due now"),
  content: [html`<p><b>${m.kind}</b> ${m.id}</p>`, html`<p>Its delay or backoff ends. Limits and pauses still apply.</p>`],
});

const askDeadLetter = m => openDialog({
  title: "Move this message to the dead letters?", action: "Move", run: apply("dead-letter", m, "is a dead letter"),
  content: [html`<p><b>${m.kind}</b> ${m.id}</p>`,
    html`<p>You can replay it later. If it belongs to a job, the job fails. If it blocks a key, the next message starts.</p>`],
});

const askDrop = (m, job) => openDialog({
  title: "Drop this message permanently?", action: "Drop", danger: true, run: apply("drop", m, job?.undos ? "stays for the undos of its canceled job" : "was dropped"),
  content: [html`<p><b>${m.kind}</b> ${m.id}</p>`,
    job?.undos ? html`<p>Its job is canceled. The message stays until these undos have run: <b>${job.undos.join(", ")}</b>.</p>` :
    html`<p>It is never handled and does not become a dead letter. If it belongs to a job, the job is canceled. If it blocks a key, the next message starts.</p>`],
});

// askPurge counts the matches, and only then offers to drop them. The purge spares messages that were sent after the count
// began.
async function askPurge(filter) {
  const described = pairs([...filter].map(([name, value]) => [selectors[name] ?? "State", value])), q = new URLSearchParams(filter);
  const question = { title: "Counting…", action: "Drop", danger: true, preparing: true, content: described }, isOpen = openDialog(question);
  let count = 0, scanned = 0, step;
  try {
    do {
      step = await get("queued/count?" + q);
      count += step.count;
      scanned += step.scanned;
      q.set("before", step.before);
      if (step.next) q.set("cursor", step.next); else q.delete("cursor");
      question.content = [described, html`<p role="status">Searched ${num(scanned)} messages, found ${num(count)}…</p>`];
      refresh();
    } while (step.next && isOpen());
  } catch (e) {
    Object.assign(question, { title: "The count failed", action: "Close", danger: false, preparing: false, content: html`<p role="alert">${e.message}</p>` });
    return refresh();
  }
  const exact = n => `${n.toLocaleString("en-US")} message${n === 1 ? "" : "s"}`;
  let done = 0;
  const run = async report => {
    // A message can move to a queue that the purge has passed, so the purge repeats until a pass finds nothing.
    let passBegan;
    q.delete("cursor");
    do {
      if (!q.has("cursor")) passBegan = done;
      step = await post("queued/purge?" + q, {});
      done += step.done;
      if (step.next) q.set("cursor", step.next); else q.delete("cursor");
    } while (report({ done, left: Math.max(1, count - done) }) && (step.next || done > passBegan));
    return `${exact(done)} dropped.`;
  };
  Object.assign(question, { preparing: false, danger: count > 0 }, count === 0 ? { title: "No message matches", action: "Close", content: described } : {
    title: `Drop ${exact(count)} permanently?`, action: `Drop ${exact(count)}`, run, isBatch: true,
    content: [described, html`<p>This cannot be undone. Their jobs are canceled. Running messages, those that run undos, and those sent after ${at(step.before)} are kept.</p>`,
      html`<p>Handlers continue during the purge, so the number can differ. To prevent that, pause the kind first.</p>`],
  });
  refresh();
}

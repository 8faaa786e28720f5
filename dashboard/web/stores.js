// The State page: the size of each state store. The page of one store searches its keys by prefix.
import { html } from "./render.js";
import { detail } from "./store.js";
import { ago, command, empty, icon, messageBody, meter, num, pairs, pending, preview, to, until } from "./parts.js";
import { field, find, pager, params, pick, search, searchForm, searchStatus } from "./search.js";
import { size } from "./streams.js";

const view = { again: 0, opened: "" };

export const Stores = doc => params().has("store") ? storePage(doc, params().get("store")) : storeList(doc);

function storeList(doc) {
  const d = detail("stores", `${Math.floor(Date.parse(doc.time) / 5000)} ${view.again}`), list = d.value?.stores;
  if (list?.length === 0 && !d.error) return empty("No state stores yet",
    html`<p>A store holds values that all nodes share, such as accounts or sessions.</p>`,
    command(`accounts, err := state.Open[Account](ctx, node, "accounts")`));

  return html`<div class="stores">
    <header class="bar page wrap"><h1>State</h1><span class="note">The entries of a store include the tombstones of deleted keys</span></header>
    ${(!list || d.error) && pending(d, () => { view.again++; })}
    ${list && html`<table class="list figures"><thead><tr><th class="name">Store</th><th class="n">Entries</th><th class="size">Size</th>
      <th class="n lesser">Replicas</th></tr></thead><tbody>${list.map(storeRow)}</tbody></table>`}</div>`;
}

function storeRow(s) {
  const used = s.max_bytes > 0 ? s.bytes / s.max_bytes : 0;
  return html`<tr key=${s.name}><td class="name"><a href=${find("stores", { store: s.name })}><span>${s.name}</span></a></td>
    <td class="n">${num(s.entries)}</td>
    <td class="size"><span class="usage">${meter(used, used > 0.8)}
      <span>${size(s.bytes)}${s.max_bytes > 0 && html`<span class="dim lesser"> of ${size(s.max_bytes)}</span>`}</span></span></td>
    <td class="n lesser">${s.replicas}</td></tr>`;
}

function storePage(doc, name) {
  return html`<div class="stores">
    <header class="bar page wrap"><h1><a href=${to("stores")}>State</a>${icon("next")}${name}</h1></header>
    ${doc.may.includes("state") ? keySearch(name)
      : html`<p class="none">Keys and values are hidden. Viewing and searching them needs the action StateValues in Config.Enable.</p>`}</div>`;
}

function keySearch(name) {
  const q = pick(params(), "prefix", "cursor"), s = search("stores/" + encodeURIComponent(name), "entries", q);

  return [searchForm("stores", ["store"], field(q, "prefix", "Key prefix")),
    s.items.length > 0 && html`<table class="list entries"><thead><tr><th class="name">Key</th><th class="lesser">Value</th>
      <th class="n lesser">Changed</th><th class="n">Expires</th></tr></thead>
      <tbody>${s.items.flatMap(e => entryRows(name, e))}</tbody></table>`,
    searchStatus(s, q.has("prefix") ? "No key with this prefix was found." : "This store has no values."),
    pager("stores", s)];
}

function entryRows(store, e) {
  const id = `${store} ${e.key}`, isOpen = view.opened === id;
  const row = html`<tr key=${`key ${e.key}`}>
    <td class="name"><button class="disclose" aria-expanded=${isOpen} onclick=${() => { view.opened = isOpen ? "" : id; }}>${icon("next")}<span>${e.key}</span></button></td>
    <td class="value lesser">${preview(e.value)}</td><td class="n lesser">${ago(e.changed)}</td>
    <td class="n">${e.expires ? until(e.expires) : html`<span class="dim">never</span>`}</td></tr>`;
  if (!isOpen) return [row];

  const exactly = t => t && new Date(t).toISOString();
  return [row, html`<tr key=${`value ${e.key}`} class="opened"><td colspan=${innerWidth > 760 ? 4 : 2}>
    ${messageBody({ ...e, body: e.value })}
    ${pairs([["Size", size(e.size)], ["Changed", exactly(e.changed)], ["Expires", exactly(e.expires)]])}</td></tr>`];
}

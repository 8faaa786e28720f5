// The State page: the size of each state store. The page of one store searches its keys by prefix.
import { html } from "./render.js";
import { load } from "./store.js";
import { ago, command, disclose, empty, heading, here, local, messageBody, num, pairs, pending, preview, trail, until } from "./parts.js";
import { field, find, pager, params, pick, search, searchForm, searchStatus, nextOf } from "./search.js";
import { size, usage } from "./streams.js";

export const Stores = doc => params().has("store") ? storePage(doc, params().get("store")) : storeList();

function storeList() {
  const d = load("stores", { every: 5000 }), list = d.value?.stores;
  if (list?.length === 0) return empty("No state stores yet",
    html`<p>A store holds values that all nodes share, such as accounts or sessions.</p>`,
    command(`accounts, err := state.Open[Account](ctx, node, "accounts")`));

  return html`<div class="stores">
    ${heading("State", "The entries of a store include the tombstones of deleted keys")}${pending(d)}
    ${list && html`<table class="list figures"><thead><tr><th class="name">Store</th><th class="n">Entries</th><th class="size">Size</th>
      <th class="n lesser">Replicas</th></tr></thead><tbody>${list.map(storeRow)}</tbody></table>`}</div>`;
}

const storeRow = s => html`<tr key=${s.name}><td class="name"><a href=${find("stores", { store: s.name })}><span>${s.name}</span></a></td>
  <td class="n">${num(s.entries)}</td><td class="size">${usage(s)}</td><td class="n lesser">${s.replicas}</td></tr>`;

function storePage(doc, name) {
  return html`<div class="stores">
    ${heading(trail("#/stores", "State", name))}
    ${doc.may.includes("state") ? keySearch(name)
      : html`<p class="none">Keys and values are hidden. Viewing and searching them needs the action StateValues in Config.Enable.</p>`}</div>`;
}

function keySearch(name) {
  const q = pick(params(), "prefix", "cursor"), s = search("stores/" + encodeURIComponent(name), "entries", q);

  return [searchForm(here(), ["store"], field(q, "prefix", "Key prefix")),
    s.items.length > 0 && html`<table class="list entries"><thead><tr><th class="name">Key</th><th class="lesser">Value</th>
      <th class="n lesser">Changed</th><th class="n">Expires</th></tr></thead>
      <tbody>${s.items.flatMap(entryRows)}</tbody></table>`,
    searchStatus(s, q.has("prefix") ? "No key with this prefix was found." : "This store has no values."),
    pager(nextOf(s))];
}

function entryRows(e) {
  const row = html`<tr key=${`key ${e.key}`}>
    <td class="name">${disclose(e.key, e.key)}</td>
    <td class="value lesser">${preview(e.value)}</td><td class="n lesser">${ago(e.changed)}</td>
    <td class="n">${e.expires ? until(e.expires) : html`<span class="dim">never</span>`}</td></tr>`;
  if (local().open !== e.key) return [row];

  const exactly = t => t && new Date(t).toISOString();
  return [row, html`<tr key=${`value ${e.key}`} class="opened"><td colspan=${innerWidth > 760 ? 4 : 2}>
    ${messageBody({ ...e, body: e.value })}
    ${pairs([["Size", size(e.size)], ["Changed", exactly(e.changed)], ["Expires", exactly(e.expires)]])}</td></tr>`];
}

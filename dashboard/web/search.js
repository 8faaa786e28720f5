// Searches and their forms. The filter and the page are part of the URL, so that a search can be shared or bookmarked.
import { html } from "./render.js";
import { load, stop, reload } from "./store.js";
import { here, isPointing, num, pending, to } from "./parts.js";

// ---- Filters in the URL ------------------------------------------------------------------

// params returns the parameters of the current page, without the empty ones.
export const params = () => new URLSearchParams([...new URLSearchParams(location.hash.replace(/^[^?]*/, ""))].filter(([, v]) => v));

// pick returns the parameters with the given names.
export const pick = (q, ...names) => new URLSearchParams([...q].filter(([name]) => names.includes(name)));

export const withQuery = (path, q) => String(q) ? `${path}?${q}` : path;

// find returns the URL of a search on a page.
export const find = (page, filter) => withQuery(to(page), new URLSearchParams(Object.entries(filter).filter(([, v]) => v)));

// changed returns the URL of the first page of the current search, with one parameter replaced and any others removed.
function changed(name, value, ...removed) {
  const q = params();
  for (const other of ["cursor", ...removed]) q.delete(other);
  if (value) q.set(name, value); else q.delete(name);
  return withQuery(here(), q);
}

// ---- The form --------------------------------------------------------------------------

// localTime converts a time to the format of a datetime-local input.
function localTime(t) {
  const ms = Date.parse(t);
  return Number.isNaN(ms) ? "" : new Date(ms - new Date(ms).getTimezoneOffset() * 60e3).toISOString().slice(0, 16);
}

// field renders one input for each value of a parameter. An input cannot hold every value, such as the seconds of a
// time, so the form submits the original value unless the viewer has edited it.
export const field = (q, name, label, { type = "text", hint, list } = {}) => (q.has(name) ? q.getAll(name) : [""]).map(value => {
  const shown = type === "text" ? value.replace(/[\r\n]/g, "") : localTime(value);
  return html`<label class="field"><span>${label}</span><input name=${name} type=${type} value=${shown} data-shown=${shown}
    data-original=${value} placeholder=${hint} list=${list} autocomplete="off" spellcheck="false"/></label>`;
});

export const kindField = (doc, q) => [field(q, "kind", "Kind", { list: "kinds" }),
  html`<datalist id="kinds">${Object.keys(doc.kinds).map(name => html`<option key=${name} value=${name}></option>`)}</datalist>`];

// searchForm renders the fields of a search. The parameters in kept are set by controls outside the form.
export function searchForm(path, kept, ...fields) {
  const submit = (e, form) => {
    e.preventDefault();
    const q = pick(params(), ...kept);
    for (const input of form.querySelectorAll("input")) {
      const { dataset } = input, value = input.name === "id" ? input.value.trim() : input.value; // IDs are usually pasted
      if (input.value === dataset.shown && dataset.original) q.append(input.name, dataset.original);
      else if (value) q.append(input.name, input.type === "text" ? value : new Date(value).toISOString());
    }
    const url = withQuery(path, q);
    if (url === location.hash) reload(); else location.hash = url;
  };
  const cleared = withQuery(path, pick(params(), "store")); // A store is the place of a search, and not a filter.
  const hasFilter = withQuery(path, params()) !== cleared;
  return html`<form class="search" role="search" onsubmit=${submit}>${fields}
    <div class="actions"><button class="primary">Search</button>${hasFilter && html`<a class="button" href=${cleared}>Clear</a>`}</div></form>`;
}

// resetForms discards what was typed but not submitted, which the renderer does not know about.
export function resetForms() {
  for (const input of document.querySelectorAll(".search input")) input.value = input.dataset.shown;
}

// stateTabs renders a link for each value of the parameter name. count, if given, returns the text that follows its label.
export const stateTabs = (q, states, count, name = "state") => html`<nav class="choice" aria-label="State">${["", ...states].map(s =>
  html`<a href=${changed(name, s, "state")} aria-current=${(q.get(name) ?? "") === s ? "true" : null}>${s ? s[0].toUpperCase() + s.slice(1) : "All"}
    ${count && html`<span class="count">${count(s)}</span>`}</a>`)}</nav>`;

// ---- Running a search --------------------------------------------------------------------

const pageSize = 50;

// search loads one page of a list. The server searches for a second at a time, and this asks for more until the page is full.
// The list is held while the viewer points at it, or while isChosen is true of an item.
export function search(path, list, q, isChosen = () => false) {
  const s = load(withQuery(path, q), { every: 3000, async read(get, show, part) {
    let found = part || { items: [], scanned: 0, next: q.get("cursor") };
    for (;;) {
      const slice = new URLSearchParams(q);
      if (found.next) slice.set("cursor", found.next);
      slice.set("limit", pageSize - found.items.length);
      const page = await get(`${path}?${slice}`);
      found = { items: [...found.items, ...page[list]], scanned: found.scanned + (page.scanned ?? 0), searched: page.searched, next: page.next };
      if (!found.next || found.items.length >= pageSize) return found;
      show(found);
    }
  } });
  s.items = s.value?.items ?? [];
  s.isHeld = s.items.some(item => isPointing() || isChosen(item));
  return s;
}

// searchStatus shows the progress of a search, or that it found nothing.
export function searchStatus(s, nothing) {
  if (s.error) return pending(s);
  if (s.at) return !s.items.length && html`<p class="none">${nothing}</p>`;
  const { searched, scanned } = s.value ?? {}, covered = searched >= 0 ? `${Math.floor(100 * searched)} %` : scanned > 0 && `${num(scanned)} messages`;
  if (s.due === Infinity) return html`<div class="scan" role="status"><span>The search was canceled${covered && ` after ${covered}`}.</span>
    <button onclick=${() => { s.due = 0; }}>Continue</button></div>`;
  return html`<div class="scan loading" role="status"><span>${covered ? `Searched ${covered}, found ${num(s.items.length)}…` : "Searching…"}</span>
    <button onclick=${() => stop(s)}>Cancel search</button></div>`;
}

// Cursors only lead forward, so this remembers the URL that led to each page.
const previous = (() => { try { return sessionStorage; } catch { return {}; } })();

export function pager(cursor) {
  const next = cursor && changed("cursor", cursor), later = params().has("cursor");
  return (next || later) && html`<nav class="pager" aria-label="Pages of results">
    ${later && html`<a class="button" href=${changed("cursor", "")}>First page</a>`}
    ${later && previous[location.hash] && html`<a class="button" href=${previous[location.hash]}>Previous</a>`}
    ${next && html`<a class="button" href=${next} onclick=${() => { previous[next] = location.hash; }}>Next</a>`}</nav>`;
}

// nextOf returns the cursor of the next page, once a search is complete.
export const nextOf = s => s.at > 0 && s.value.next;

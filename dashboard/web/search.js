// Searches and their forms. The filter and the page are part of the URL, so that a search can be shared or bookmarked.
import { html } from "./render.js";
import { get, refresh } from "./store.js";
import { num, to } from "./parts.js";

// ---- Filters in the URL ------------------------------------------------------------------

// params returns the parameters of the current page, without the empty ones.
export const params = () => new URLSearchParams([...new URLSearchParams(location.hash.replace(/^[^?]*/, ""))].filter(([, v]) => v));

// pick returns the parameters with the given names.
export const pick = (q, ...names) => new URLSearchParams([...q].filter(([name]) => names.includes(name)));

export const withQuery = (path, q) => String(q) ? `${path}?${q}` : path;

// find returns the URL of a search on a page.
export const find = (page, filter) => withQuery(to(page), new URLSearchParams(Object.entries(filter).filter(([, v]) => v)));

// changed returns the URL of the first page of the current search, with one parameter replaced and any others removed.
export function changed(page, name, value, ...removed) {
  const q = params();
  for (const other of ["cursor", ...removed]) q.delete(other);
  if (value) q.set(name, value); else q.delete(name);
  return withQuery(to(page), q);
}

// ---- The form --------------------------------------------------------------------------

// localTime converts a time to the format of a datetime-local input.
export function localTime(t) {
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
export function searchForm(page, kept, ...fields) {
  const submit = (e, form) => {
    e.preventDefault();
    const q = pick(params(), ...kept);
    for (const input of form.querySelectorAll("input")) {
      const { value, dataset } = input;
      if (value === dataset.shown && dataset.original) q.append(input.name, dataset.original);
      else if (value) q.append(input.name, input.type === "text" ? value : new Date(value).toISOString());
    }
    const url = withQuery(to(page), q);
    if (url === location.hash) reload(); else location.hash = url;
  };
  const cleared = withQuery(to(page), pick(params(), "store")); // A store is the place of a search, and not a filter.
  const hasFilter = withQuery(to(page), params()) !== cleared;
  return html`<form class="search" role="search" onsubmit=${submit}>${fields}
    <div class="actions"><button class="primary">Search</button>${hasFilter && html`<a class="button" href=${cleared}>Clear</a>`}</div></form>`;
}

// resetForms discards what was typed but not submitted, which the renderer does not know about.
export function resetForms() {
  for (const input of document.querySelectorAll(".search input")) input.value = input.dataset.shown;
}

// stateTabs renders a link for each value of the parameter name. count, if given, returns the text that follows its label.
export const stateTabs = (page, q, states, count, name = "state") => html`<nav class="choice" aria-label="State">${["", ...states].map(s =>
  html`<a href=${changed(page, name, s, "state")} aria-current=${(q.get(name) ?? "") === s ? "true" : null}>${s ? s[0].toUpperCase() + s.slice(1) : "All"}
    ${count && html`<span class="count">${count(s)}</span>`}</a>`)}</nav>`;

// ---- Running a search --------------------------------------------------------------------

const pageSize = 50, refreshMS = 3000;
let active = null;

// search returns the state of the search for one page of a list. The server searches for a second at a time, and this
// asks for more until the page is full. A page that took a single request is kept up to date unless it is frozen.
export function search(path, list, q, frozen) {
  const url = withQuery(path, q);
  if (active?.url !== url) {
    stopSearch();
    active = { url, path, list, q, items: [], next: "", scanned: 0, searched: 0, loaded: false, error: "" };
    load(active);
  } else if (active.quick && !active.busy && !frozen && Date.now() - active.at > refreshMS) {
    load(active);
  }
  return active;
}

async function load(s, resume) {
  const abort = s.abort = new AbortController(), q = new URLSearchParams(s.q), began = Date.now();
  let items = resume ? s.items : [], scanned = resume ? s.scanned : 0, requests = 0;
  if (resume) q.set("cursor", s.next);
  Object.assign(s, { busy: true, stopped: false, scanning: Boolean(resume) });
  try {
    do {
      q.set("limit", pageSize - items.length);
      const page = await get(`${s.path}?${q}`, abort.signal);
      items = [...items, ...page[s.list]];
      scanned += page.scanned ?? 0;
      Object.assign(s, { items, scanned, searched: page.searched, next: page.next ?? "", loaded: true, error: "" });
      q.set("cursor", s.next);
      s.scanning = s.next !== "" && items.length < pageSize;
      requests++;
      refresh();
    } while (s.scanning);
    s.quick = !resume && requests === 1 && Date.now() - began < 1000;
  } catch (e) {
    if (abort.signal.aborted) return;
    s.error = e.message;
  }
  Object.assign(s, { busy: false, scanning: false, at: Date.now() });
  refresh();
}

function stopSearch() {
  if (!active?.busy) return;
  active.abort.abort();
  Object.assign(active, { busy: false, scanning: false, stopped: true, quick: false });
}

// endSearch stops and forgets the search when the viewer leaves its page.
export function endSearch() {
  stopSearch();
  active = null;
}

// reload repeats the search, after an action has changed its results.
export function reload() {
  if (!active) return;
  stopSearch();
  load(active);
}

// searchStatus shows the progress of a search, its error, or that it found nothing.
export function searchStatus(s, nothing) {
  const covered = s.searched === undefined ? `${num(s.scanned)} messages` : `${Math.floor(100 * s.searched)} %`;
  const stop = html`<button onclick=${stopSearch}>Cancel search</button>`;
  if (s.error) return html`<div class="problem" role="alert"><p>${s.error}</p><button onclick=${reload}>Try again</button></div>`;
  if (s.scanning) return html`<div class="scan" role="status">
    ${s.searched === undefined ? html`<progress aria-label="Searched"></progress>` : html`<progress aria-label="Searched" value=${s.searched}></progress>`}
    <span>Searched ${covered}, found ${num(s.items.length)}…</span>${stop}</div>`;
  if (s.stopped) return html`<div class="scan" role="status"><span>The search was canceled${s.loaded && ` after ${covered}`}.</span>
    <button onclick=${() => load(s, s.next !== "" && s.items.length < pageSize)}>Continue</button></div>`;
  if (!s.loaded) return html`<div class="scan loading" role="status"><span>Searching…</span>${stop}</div>`;
  return !s.items.length && html`<p class="none">${nothing}</p>`;
}

const previous = new Map(); // cursors only lead forward, so this remembers the URL that led to each page

export function pager(page, s) {
  const next = s.next && s.items.length >= pageSize && changed(page, "cursor", s.next), later = s.q.has("cursor");
  return (next || later) && html`<nav class="pager" aria-label="Pages of results">
    ${later && html`<a class="button" href=${changed(page, "cursor", "")}>First page</a>`}
    ${later && previous.has(location.hash) && html`<a class="button" href=${previous.get(location.hash)}>Previous</a>`}
    ${next && html`<a class="button" href=${next} onclick=${() => previous.set(next, location.hash)}>Next</a>`}</nav>`;
}

// The Owners page with a spread and a directory of locks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { controls, open, replay } from "./setup.mjs";

test("the page shows spreads, and filters many locks", async () => {
  const page = await open((await replay("incident")).url), { visit, shows, harmless, picture } = controls(page);
  const since = new Date().toISOString();
  const owners = {
    schedules: [], keys: { slots: 8, owners: [{ node: "a", slots: 8 }] },
    spreads: [{ name: "scrape", keys: 1000, running: 998, failing: 2, blocked: 0, lists_differ: true, nodes: { a: 520, b: 478 } }],
    leaders: Array.from({ length: 250 }, (_, i) => ({ name: `session:${i}<img>`, node: "a", since, fence: i, candidates: i ? [] : null })),
  };
  await page.setRequestInterception(true);
  page.on("request", r => new URL(r.url()).pathname.endsWith("/v1/owners")
    ? r.respond({ contentType: "application/json", body: JSON.stringify(owners) }) : r.continue());
  await visit("#/owners");
  for (const text of ["998 of 1,000 tasks running", "2 failing, lists differ", "and 150 more locks"]) await shows(text);
  await page.type("[aria-label='Find a lock']", ":24");
  await shows("session:249<img>");
  await harmless();
  await picture("owners");
  assert.deepEqual(page.problems, []);
});

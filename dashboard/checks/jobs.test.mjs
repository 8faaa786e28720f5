// The list and the page of jobs in each status, in a real cluster.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, nats, node, open } from "./setup.mjs";

test("jobs say what they are doing", async t => {
  const shop = await node("trips-1", await nats(), "127.0.0.1:0", "statuses");
  const page = await open(shop.url + "#/jobs", { width: 1280, height: 720 });
  const { visit, shows, click, fill, confirm, picture } = controls(page);
  const lists = id => page.until(id => [...document.querySelectorAll(".jobs td.name a")].map(a => a.textContent).join() === id, id);
  const buttons = () => page.texts("header.page .actions button");

  await t.test("each status has a count and a filter", async () => {
    await shows("All7Queued1Delayed1Running0Retrying1Sleeping1Awaiting1Undoing1Done1Failed0Canceled0", ".tools");
    await shows("3 of 11", ".jobs");
    assert.equal(await page.evaluate(() => [...document.querySelectorAll(".details p")].some(p => p.scrollHeight > p.clientHeight)), false);
    await picture("statuses");
    for (const tab of ["Delayed", "Retrying", "Sleeping", "Awaiting", "Undoing"]) {
      await click(tab, ".tools");
      await lists("trip-" + tab.toLowerCase());
    }
    await visit("#/jobs?state=DONE");
    await lists("trip-continued");
    await click("Queued", ".tools");
    await lists("export-queued");
    await visit("#/jobs?waits_for=paid");
    await lists("trip-awaiting");
    await visit("#/jobs?state=waiting");
    await shows("Waiting6", ".tools [aria-current]");
  });

  await t.test("identical attempts are collapsed, and the next one has a time", async () => {
    await fill("id", " trip-retrying ");
    await click("Search");
    await shows("Attempts 1 to 3 failed");
    assert.match(await page.text("aside"), /Attempt 3 of 11 on trips-1 Next attempt in \d+ min/);
    await shows("Timeline in " + await page.evaluate(() => new Intl.DateTimeFormat().resolvedOptions().timeZone));
    await picture("retrying");
    await page.evaluate(() => { navigator.clipboard.writeText = async text => { (window.copies ??= []).push(text); }; });
    await click("Copy ID");
    await click("Copy input");
    assert.match(await page.evaluate(() => window.copies.join()), /^trip-retrying,{\s+"Status": "retrying"/);
    await click("Show each attempt");
    await shows("Attempt 2 failed");
  });

  await t.test("a misnamed signal gets a warning and a mark", async () => {
    await visit("#/jobs/trip-awaiting");
    await shows("signal abort", "aside");
    assert.deepEqual(await buttons(), ["Send signal…", "Cancel…"]);
    await click("Send signal…");
    await fill("name", "");
    await fill("value", "true");
    await page.type("[name=name]", "piad");
    await shows("not waiting for “piad”, but for “paid” or “abort”", "dialog");
    await picture("misnamed");
    await confirm("Send");
    await shows("Signal piad arrived, but no wait has taken it");
  });

  await t.test("an undoing job offers only what works", async () => {
    await visit("#/queued?id=trip-undoing");
    await click("trip.book", "table.queued");
    await shows("needs this message for its undos");
    assert.deepEqual(await page.texts(".letter button"), ["Run now…", "Dead-letter…"]);
    await click("trip-undoing");
    await shows("Attempts 1 to 3 failed");
    assert.deepEqual(await buttons(), ["Run now…", "Skip undo…"]);
    await click("Skip undo…");
    await picture("skip");
    await confirm("Skip undo");
    await shows("Undo cancel flight was skipped");
    await shows("Undo cancel hotel finished");
    await shows("Statusfailed", "aside");
    assert.deepEqual(await buttons(), ["Delete…"]);
    await picture("skipped");
  });

  await t.test("a job that has continued shows its latest input", async () => {
    await visit("#/jobs/trip-continued");
    await shows("Continued with a new input");
    await shows("Continuations2", "aside");
    await shows(`"Rounds": 0`);
  });

  await t.test("a paused lane is shown apart from the backlog", async () => {
    await visit("#/work/webhook.deliver");
    await shows("Paused lanes hold 1 message, which the backlog does not include.", ".flow");
    await shows("paused 1", ".lanes");
    await shows("the pause of the lane", ".lanes");
  });
  assert.deepEqual(page.problems, []);
});

// Finding and managing jobs, queued messages, consumer groups, schedules and streams in a real cluster.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, nats, node, open } from "./setup.mjs";

test("an operator's tasks", async t => {
  const server = await nats(), office = await node("office-1", server, "127.0.0.1:0", "office");
  const page = await open(office.url + "#/jobs", { width: 1280, height: 720 });
  const { visit, shows, rows, click, fill, confirm, harmless, picture } = controls(page);

  await t.test("jobs come in pages", async () => {
    await visit("#/jobs/refund-1042");
    await shows("Waiting for signal approval");
    await visit("#/jobs");
    await rows(50);
    await harmless();
    await picture("jobs");
    await click("Next");
    await rows(14);
    await click("Previous");
    await rows(50);
  });

  await t.test("the failed jobs of a customer are found, and one is retried", async () => {
    await fill("label", "customer=17");
    await click("Search");
    await rows(13);
    await click("Failed");
    await rows(2);
    await shows("All13Queued0Delayed0Running0Retrying0Sleeping0Awaiting1Undoing0Done10Failed2Canceled0", ".choice");
    assert.match(page.url(), /#\/jobs\?label=customer%3D17&status=failed$/);
    await click("export-57");
    await shows("the bucket of 17 is read-only");
    await picture("failed");
    await click("Show its message");
    await shows(`"Broken": true`);
    await click("export-57");
    await click("Retry…");
    await confirm("Retry job");
    await shows(`"rows": 1204`);
  });

  await t.test("a selection is deleted", async () => {
    await visit("#/jobs?label=customer%3D15");
    await rows(12);
    await page.click("th.pick input");
    await picture("selection");
    await click("Delete 12…");
    await confirm("Delete 12 jobs");
    await shows("No job matches.");
  });

  await t.test("a workflow is approved", async () => {
    await visit("#/jobs?waits_for=signal+approval");
    await rows(1);
    await visit("#/jobs?id=refund-1042");
    await shows("Waiting for signal approval");
    await picture("job");
    await click("refund-1042-statement");
    await click("refund-1042", ".pairs");
    await click("Send signal…");
    await fill("value", "yes");
    await click("Send", "dialog[open]");
    await shows("not valid JSON", "dialog");
    await fill("value", `"yes"`);
    await click("Send", "dialog[open]");
    await shows("must be a number", "dialog");
    assert.match(page.problems.splice(0).join(), /^[^,]*status of 400[^,]*$/);
    await picture("signal");
    await fill("value", "9007199254740993");
    await confirm("Send");
    await shows("9007199254740993");
  });

  await t.test("IDs, labels, keys, lanes and errors stay text", async () => {
    await visit("#/jobs?state=failed");
    await page.until(() => { const a = [...document.querySelectorAll("td.name a")].find(a => a.textContent.startsWith("../?<img")); a?.click(); return a; });
    await shows("the bucket of <img");
    await harmless();
    for (const kind of ["webhook.deliver", "account.sync"]) {
      await visit("#/work/" + kind);
      await shows(kind === "account.sync" ? "the CRM does not know <img" : "the rate limit of the lane", ".flow");
      await harmless();
      if (kind === "webhook.deliver") assert.match(await page.text(".lanes tbody tr"), / 1\d h 2 at a time, 1 per hour/); // the time to drain
      await page.evaluate(() => document.querySelector(".flow").scrollIntoView({ block: "center" }));
      await picture(kind);
      await page.evaluate(() => [...document.querySelectorAll(".lanes a")].find(a => a.textContent.startsWith("<img")).click());
      await page.until(() => document.querySelectorAll("table.queued tbody tr").length === 1);
      await harmless();
    }
  });

  await t.test("the failing head of a key is dropped", async () => {
    await visit("#/queued?key=account-7");
    await rows(3);
    await click("account.sync");
    await shows("Run now…");
    await picture("queued");
    await click("Drop…");
    await confirm("Drop");
    await rows(2);
  });

  await t.test("a newsletter is counted and purged", async () => {
    await visit("#/queued");
    await rows(50);
    await fill("kind", "newsletter.send");
    await fill("header", "Campaign=spring");
    await click("Search");
    await rows(40);
    await click("Purge…");
    await shows("Drop 40 messages permanently?", "dialog");
    await picture("purge");
    await confirm("Drop 40 messages");
    await shows("40 messages dropped.");
    await visit("#/queued?kind=newsletter.send");
    await rows(20);
  });

  await t.test("a long search shows its progress, and can be canceled and continued", async () => {
    await page.evaluate(() => { // a server that finds nothing in each slice, until it is told to finish
      const real = window.fetch;
      Object.assign(window, { slices: 0, finish: false });
      window.fetch = async (url, o) => {
        if (!url.includes("queued?id=rare")) return real(url, o);
        await new Promise(resolve => setTimeout(resolve, 100));
        o.signal.throwIfAborted();
        return Response.json({ messages: [], scanned: 1000, next: window.finish ? "" : "c" + ++window.slices });
      };
    });
    await visit("#/queued?id=rare");
    await page.until(() => /Searched [\d,]+ messages/.test(document.querySelector(".scan")?.textContent));
    await picture("scan");
    await click("Cancel search");
    await shows("The search was canceled after");
    const slices = await page.evaluate(() => window.slices);
    await page.patches(2);
    assert.equal(await page.evaluate(() => { window.finish = true; return window.slices; }), slices);
    await click("Continue");
    await shows("No queued message matches.");
  });

  await t.test("counts that the server cannot finish are lower bounds", async () => {
    await page.evaluate(() => { // a bucket with endless finished jobs, and three failed ones behind them
      const real = window.fetch;
      window.counts = 0;
      window.fetch = async (url, o) => {
        if (!url.includes("jobs/count?kind=huge")) return real(url, o);
        const q = new URLSearchParams(url.split("?")[1]), state = q.get("state") ?? "done";
        window.counts++;
        await new Promise(resolve => setTimeout(resolve, 100));
        const slice = (states, next) => Response.json({ states, statuses: states, waits: [], next });
        if (state === "done") return slice({ done: 6000 }, "more");
        return q.has("cursor") ? slice(state === "failed" ? { failed: 3 } : {}) : slice({}, "more");
      };
    });
    await visit("#/jobs?kind=huge");
    await shows("All12,003+Queued0Delayed0Running0Retrying0Sleeping0Awaiting0Undoing0Done12,000+Failed3Canceled0", ".choice");
    await shows("a number with + is a lower bound");
    await picture("partial");
    await page.patches(3);
    assert.equal(await page.evaluate(() => window.counts), 11);
  });

  await t.test("a lagging group is skipped and resumed", async () => {
    await visit("#/groups");
    await shows("60", "tbody tr");
    await picture("groups");
    await click("Skip analytics.on.order.paid");
    await page.until(() => document.querySelector("dialog[open] [value=all]"));
    await page.click("dialog [value=all]");
    await picture("skip");
    await confirm("Skip");
    await page.until(() => document.querySelector("tbody td.n").textContent === "");
    await visit("#/work/analytics.on.order.paid");
    await shows("is paused in the whole cluster");
    await click("Resume…");
    await confirm("Resume");
    await shows("Pause…");
  });

  await t.test("dead letters are searched by key", async () => {
    await visit("#/dead");
    await shows("All groups");
    await fill("key", "k");
    await click("Search");
    await page.until(() => location.hash === "#/dead?key=k" && document.querySelectorAll(".letters nav a").length === 1);
    await shows("Job", ".letter");
    await harmless();
    await picture("dead");
  });

  await t.test("a schedule is triggered", async () => {
    await visit("#/schedules");
    await click("Run now: nightly");
    await confirm("Run now");
    await shows(" ago", "table");
    await picture("schedules");
  });

  await t.test("the retention of a stream is changed", async () => {
    await visit("#/streams");
    await click("Change dead");
    await fill("max_age_ms", "7");
    await click("Save", "dialog[open]");
    await shows("one of the units", "dialog");
    await fill("max_age_ms", "9 d");
    await confirm("Save");
    await shows("9 d", "table");
    await picture("streams");
  });
  assert.deepEqual(page.problems, []);

  await t.test("a viewer without rights sees no customer data and no action", async () => {
    const viewer = await open((await node("viewer-1", server, "127.0.0.1:0", "read")).url);
    for (const [hash, text] of [
      ["#/jobs", "report.export"], ["#/queued", "webhook.deliver"], ["#/work/webhook.deliver", "Largest lanes"],
      ["#/work/account.sync", "1 attempt"], ["#/groups", "billing"], ["#/groups/billing", "Stuck events"],
      ["#/schedules", "hidden"], ["#/streams", "work queues"],
    ]) {
      await viewer.evaluate(h => { location.hash = h; }, hash);
      await viewer.until(s => document.querySelector("main").textContent.includes(s), text);
      assert.doesNotMatch(await viewer.text("main"), /export-\d|customer=|org-\d|account-7|example\.com|CRM|<img|(Purge|Pause|Skip|now|Change)…/, hash);
    }
    assert.deepEqual(viewer.problems, []);
  });
});

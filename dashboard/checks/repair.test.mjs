// A new user finds and repairs four faults of a real cluster. Each search begins on the first page and only follows links.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, nats, node, open } from "./setup.mjs";

const review = "compliance.orders.high-value.manual-review";

test("faults are found and repaired without logs or code", async t => {
  const shop = await node("shop-1", await nats(), "127.0.0.1:0", "trouble");
  const page = await open(shop.url, { width: 1440, height: 800 });
  page.patience = 90_000; // a failure becomes a finding after up to 45 s
  const { visit, shows, click, fill, confirm, picture } = controls(page);
  const repair = async system => assert.ok((await fetch(`${shop.url}repair/${system}`, { method: "POST" })).ok);
  const begin = async tab => { await visit("#/"); if (tab) await click(tab, ".top"); };
  const follow = (text, links) => page.until((s, l) => {
    const a = [...document.querySelectorAll(l)].find(a => a.textContent.includes(s));
    a?.click();
    return Boolean(a);
  }, text, links);
  const clipped = selector => page.evaluate(s => [...document.querySelectorAll(s)].filter(e => e.scrollWidth > e.clientWidth).map(e => e.textContent), selector);

  await t.test("a signal that nobody sends", async () => {
    await begin("Work");
    await shows("356", ".work tbody");
    assert.deepEqual(await clipped(".work td:is(.name, .n), .work td.name span"), []);
    await picture("work");
    await follow(review, "td.name a");
    await page.until(() => /^signal verdict356.*review-first$/.test(document.querySelector(".suspended tbody")?.textContent));
    await picture("suspended");
    await click("review-first");
    await click("Cancel…");
    await shows("These undos will run: release stock.", "dialog");
    await picture("cancel");
    await confirm("Back");
    await click("Send signal…");
    await shows(`{"approved":false,"by":""}`, "dialog");
    await fill("value", `{"aproved": true}`);
    await click("Send", "dialog[open]");
    await shows(`unknown field "aproved"`, "dialog");
    assert.match(page.problems.splice(0).join(), /^[^,]*status of 400[^,]*$/);
    await picture("verdict");
    await fill("value", `{"approved": true, "by": "support"}`);
    await confirm("Send");
    await shows("done", "aside");
    await begin("Jobs");
    await click("Awaiting");
    await shows("355", ".suspended");
    await shows("review-354", "table.jobs");
    assert.deepEqual(await clipped("td.kind"), []);
    await picture("waiting");
  });

  await t.test("a fan-in with one failed part", async () => {
    await begin("Jobs");
    await shows("Failed2", ".choice");
    await click("Failed");
    await click("movie-3");
    await shows("30 children: 1 failed, 29 done", ".family");
    await picture("fan-in");
    await click("Show 16 more that are done");
    await shows("movie-3-part-19", ".family");
    await click("movie-3-part-17", ".family");
    await shows("movie-3-part-17", "h1");
    await shows("the storage has no file part-17.mov");
    await repair("storage");
    await click("Retry…");
    await shows("This does not resume movie-3", "dialog");
    await picture("part");
    await confirm("Back");
    await click("movie-3", ".family");
    await shows("30 children");
    await click("Retry…");
    await confirm("Retry job");
    await shows("30 children: 30 done");
    await shows("Result300");
  });

  await t.test("all checkouts fail", async () => {
    await begin();
    await shows("checkout is failing");
    await picture("findings");
    await click("Doctor", ".top");
    await shows("checkout is failing", ".checks");
    const covered = await page.evaluate(() => [...document.querySelectorAll(".command")].map(c =>
      c.firstElementChild.getBoundingClientRect().right > c.lastElementChild.getBoundingClientRect().left));
    assert.deepEqual(new Set(covered), new Set([false]));
    assert.deepEqual(await clipped(".command pre"), []);
    await picture("doctor");
    await begin();
    await follow("checkout is failing", "a.finding");
    await shows("the payment gateway rejects the API key");
    await picture("checkout");
    await repair("gateway");
    await click("Jobs");
    await shows("Retrying20", ".choice");
    await shows("checkout-19");
    await page.click("th.pick input");
    await click("Retry 20…");
    await picture("retry");
    await confirm("Retry 20 jobs");
    await shows("Done20", ".choice");
  });

  await t.test("one poison event", async () => {
    await begin();
    await shows("shipping.on.order.paid is behind");
    await click("Consumer groups", ".top");
    await shows("shipping");
    await picture("groups-stuck");
    await follow("shipping", "td.name a");
    await shows("order 13 has no address");
    await click("shipping.on.order.paid", ".queued");
    await shows(`"Order": 13`, ".letter");
    await picture("group");
    const failures = Number(await page.text(".queued td.tries"));
    await click("Run now…");
    await confirm("Run now");
    await page.until(n => Number(document.querySelector(".queued td.tries")?.textContent) > n, failures);
    await begin();
    await follow("shipping.on.order.paid", "a.finding");
    await shows("order 13 has no address", "pre.error");
    await click("shipping.on.order.paid", ".queued");
    await picture("subscription");
    await click("Dead-letter…");
    await confirm("Move");
    await shows("No event is waiting for a retry.");
    await begin("Consumer groups");
    await page.until(() => document.querySelector(".groups td.n")?.textContent === ""); // the events behind it are handled
    await begin();
    await page.until(() => !document.querySelector(".findings").textContent.includes("is behind"));
  });
  assert.deepEqual(page.problems, []);
});

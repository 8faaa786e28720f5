// Four incidents that cause neither a backlog nor a dead letter, on three NATS servers. The first page names each with its
// error and an example, and an operator repairs it by following links.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, natsCluster, node, open } from "./setup.mjs";

test("incidents of jobs and events are found and repaired", async t => {
  const [server] = await natsCluster();
  const shop = await node("shop-1", server, "127.0.0.1:0", "sagas");
  const page = await open(shop.url);
  page.patience = 120_000; // a missed signal remains a finding for a minute
  const { visit, shows, click, confirm, harmless, picture } = controls(page);
  const repair = async system => assert.ok((await fetch(`${shop.url}repair/${system}`, { method: "POST" })).ok);
  const follow = async (...texts) => {
    await visit("#/");
    await shows("Nodes up");
    await page.until(texts => {
      const a = [...document.querySelectorAll("a.finding")].find(a => texts.every(s => a.textContent.includes(s)));
      a?.click();
      return Boolean(a);
    }, texts);
  };
  const vanishes = async title => {
    await visit("#/");
    await shows("Nodes up");
    await page.until(s => !document.querySelector(".findings").textContent.includes(s), title);
  };
  const charted = line => page.until(l => [...document.querySelectorAll(".chart:first-child .key")]
    .some(key => key.textContent.startsWith(l) && key.querySelector("b").textContent !== "0"), line);

  await t.test("jobs miss their signals", async () => {
    await follow("Jobs of dunning miss their signals", `has missed "piad"`);
    await shows("dunning-", "h1");
    await shows("piad");
    await repair("webhook");
  });

  await t.test("all jobs are undone", async () => {
    await visit("#/");
    for (const text of ["the hotel has closed", "the amount is negative", "the carrier is down"]) await shows(text, ".findings");
    await page.until(() => /Failed jobs\s*[\d.]+ %/.test(document.querySelector(".totals").textContent));
    await harmless();
    await picture("incidents");
    await follow("The jobs of delivery are failing", "undone and 0 done", `"delivery-`);
    await charted("failed");
    await page.click("a.finding[href^='#/jobs/']");
    await shows("delivery-", "h1");
    await shows("the carrier is down");
    await follow("The jobs of delivery are failing");
    await repair("carrier");
    await charted("done");
    await charted("rejected");
    await picture("outcomes");
    await vanishes("The jobs of delivery");
    await click("Jobs", ".top");
    await charted("done");
    await picture("jobs-outcomes");
  });

  await t.test("an undo keeps failing", async () => {
    await follow("An undo of trip keeps failing", `"trip-7"`, "undo cancel hotel: the hotel has closed");
    await shows("trip-7", "h1");
    await click("Skip undo…");
    await confirm("Skip undo");
    await vanishes("An undo of trip");
  });

  await t.test("one event keeps failing, and nothing waits behind it", async () => {
    await follow("An event of billing.on.order.paid keeps failing", `"payment-17"`, "the amount is negative");
    await click("billing.on.order.paid", ".queued");
    await click("Drop…");
    await confirm("Drop");
    await vanishes("An event of billing");
  });

  await t.test("a normal share of rejections is fine", async () => {
    await vanishes("miss their signals");
    await shows("Everything is fine");
  });
  assert.deepEqual(page.problems, []);
});

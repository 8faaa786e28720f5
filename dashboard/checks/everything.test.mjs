// Every page, in front of three real servers and a cluster that uses every feature. Any script error fails the test.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, natsCluster, node, open } from "./setup.mjs";

// Each page with a text that shows that its data has arrived.
const pages = {
  "#/": "shop-2", "#/node/shop-2": "Metadata", "#/work": "order.place", "#/work/order.place": "Nodes that handle it",
  "#/work/order.refund": "Jobs per second", "#/work/webhook.deliver": "Nodes that handle it", "#/work/price.quote": "Nodes that handle it",
  "#/work/billing.on.order.paid": "Nodes that handle it", "#/jobs": "refund-shop-2", "#/jobs/refund-shop-2": "Attempt 1 failed in reserve funds",
  "#/queued": "newsletter.send", "#/dead": "ead letters", "#/groups": "billing", "#/groups/billing": "order.paid",
  "#/schedules": "nightly", "#/owners": "Spread scrape", "#/streams": "visits", "#/doctor": "Connection", "#/servers": "nats-3",
  "#/presence": "staff", "#/presence/staff": "laptop", "#/stores": "visits", "#/stores?store=visits": "never",
};

test("a cluster that uses every feature", async t => {
  const servers = await natsCluster();
  const first = await node("shop-1", servers[0], "127.0.0.1:0", "features");
  await node("shop-2", servers[0], "127.0.0.1:0", "features");
  const third = await node("shop-3", servers[2], "127.0.0.1:0", "features");
  const page = await open(first.url);
  const { harmless, picture, shows, visit } = controls(page);
  page.patience = 90_000;
  const linked = await page.evaluate(() => [...document.querySelectorAll("nav[aria-label=Pages] a")].map(a => a.hash));

  // While streams elect leaders, the API may answer with an error, which the page shows and the browser logs.
  const scriptErrors = () => page.problems.filter(p => !p.startsWith("Failed to load resource"));
  async function walk(all) {
    for (const [hash, text] of Object.entries(all)) {
      await visit(hash);
      await shows(text);
      await page.patches(1);
      await harmless();
      assert.deepEqual({ hash, errors: scriptErrors() }, { hash, errors: [] });
      assert.doesNotMatch(await page.text("main"), /cannot be displayed|undefined|NaN|\[object /, hash);
    }
  }

  await t.test("healthy", async () => {
    assert.deepEqual(linked.filter(hash => !(hash in pages)), []);
    await shows("Everything is fine");
    await walk(pages);
    assert.deepEqual(page.problems, []);
  });

  await t.test("a dead machine is one entry", async () => {
    await node("office-1", servers[0], "127.0.0.1:0", "office"); // It adds dead letters, backlogs and pauses.
    await Promise.all([servers[2].stop(), third.stop()]);
    await visit("#/");
    await page.until(() => {
      const findings = [...document.querySelectorAll(".finding")];
      const cause = findings.findIndex(f => f.matches(":not(.effect)") && f.textContent.includes("NATS server nats-3 is down"));
      const effects = findings.slice(cause + 1, cause + 3);
      return cause >= 0 && effects.every(e => e.matches(".effect")) && effects.some(e => e.textContent.includes("shop-3 "));
    });
    await picture("machine");
    await walk({
      ...pages, "#/jobs": "refund-1042", "#/queued": "webhook.deliver", "#/dead": "is read-only",
      "#/node/shop-3": "declared it dead", "#/work/account.sync": "account-7",
    });
  });

  await t.test("a lost quorum is named", async () => {
    await servers[1].stop();
    await visit("#/");
    await shows("NATS has lost its quorum", ".finding");
    await picture("quorum");
    await visit("#/servers");
    await page.until(() => [...document.querySelectorAll(".servers td.status")].map(e => e.textContent).join() === "unknown,down,down");
    await picture("quorum-servers");
    await visit("#/doctor");
    await shows("an empty directory");
    await walk(Object.fromEntries(linked.map(hash => [hash, ""])));
  });
});

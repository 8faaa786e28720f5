// The Presence page, with 100,000 entries on four real gateways. The nodes that serve it have no directory.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { controls, nats, node, open } from "./setup.mjs";

const axe = readFileSync(new URL("node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

test("presence", async t => {
  const server = await nats(), host = await node("admin-1", server, "127.0.0.1:0");
  const page = await open(host.url), { click, fill, harmless, picture, rows, shows, visit } = controls(page);
  await page.evaluate(axe);
  const checkAccessibility = async () => assert.deepEqual(
    await page.evaluate(async () => (await axe.run(document)).violations.map(v => `${v.id} ${v.nodes[0].target}`)), []);
  const search = async prefix => { await fill("prefix", prefix); await click("Search"); };

  await click("Presence", "nav");
  await shows("No presence directories yet");
  const gateways = [];
  for (const n of [1, 2, 3, 4]) gateways.push(await node(`gateway-${n}`, server, "127.0.0.1:0", "gateway"));

  await t.test("each directory has its entries per node", async () => {
    await shows("100,000 entries on 4 nodes");
    assert.deepEqual(await page.texts("section:last-child tbody tr"), [1, 2, 3, 4].map(n => `gateway-${n} ${n}0,000`));
    await checkAccessibility();
    await picture("presence-100k-list");
  });

  await t.test("a search is bounded, and is part of the URL", async () => {
    await click("users");
    await shows("The first 50 of 100,000");
    await rows(50);
    await checkAccessibility();
    await picture("presence-100k");

    await search("user.3999");
    await rows(10);
    assert.equal(new URL(page.url()).hash, "#/presence/users?prefix=user.3999");
    await click("user.39991");
    await shows(String(2n ** 60n + 39991n), ".opened");
    await picture("presence-100k-search");

    await search("nobody");
    await shows("No key with this prefix");
    await click("Clear");
    await rows(50);
  });

  await t.test("keys and values stay text", async () => {
    await visit("#/presence/chat.rooms");
    await rows(4);
    await search("lobby.<img src=x");
    await shows("Clear");
    await shows("lobby.<img src=x", ".entries");
    await page.click(".entries button");
    await shows("<script>", ".opened");
    await harmless();
    await picture("presence-text");
    assert.deepEqual(page.problems, []);
  });

  await t.test("values are readable, also on a phone", async () => {
    const viewport = page.viewport();
    await page.setViewport({ ...viewport, width: 390 });
    await shows("<script>", ".entries .value");
    await page.until(() => document.querySelector(".entries .value").offsetWidth > 100);
    await page.setViewport(viewport);
  });

  await t.test("without Bodies, only the counts are shown", async () => {
    const viewer = await open((await node("viewer-1", server, "127.0.0.1:0", "read")).url + "#/presence/users?prefix=user.1", { width: 1024 });
    await controls(viewer).shows("100,000 entries on 4 nodes");
    await controls(viewer).shows("Keys and values are hidden");
    assert.doesNotMatch(await viewer.text("main"), /user\.|Search/);
    assert.deepEqual(viewer.problems, []);
    await controls(viewer).picture("presence-100k-read");
    await viewer.close();
    await page.bringToFront();
  });

  await t.test("a hung node is named, and the others are listed", async () => {
    gateways[1].hang();
    await visit("#/presence/users?prefix=user.");
    await shows("The entries of gateway-2 (no response in time) are missing");
    await shows("at least 80,000 entries");
    await rows(50);
    await picture("presence-100k-hung");
  });

  await t.test("an unknown directory and a missing permission are explained", async () => {
    await visit("#/presence/nothing");
    await shows("No member has the directory nothing");

    const error = { code: "denied", message: "allow this NATS user to publish to catga.shop.presence.node.*.users" };
    await page.setRequestInterception(true);
    page.on("request", r => r.url().endsWith("/v1/presence") ? r.respond({ status: 503, body: JSON.stringify({ error }) }) : r.continue());
    await click("All directories");
    await shows(error.message, "main [role=alert]");
  });
});

// The State page of a real cluster.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { controls, nats, node, open } from "./setup.mjs";

const axe = readFileSync(new URL("node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

test("state stores", async t => {
  const server = await nats(), host = await node("admin-1", server, "127.0.0.1:0");
  const page = await open(host.url), { click, fill, harmless, picture, rows, shows, visit } = controls(page);
  await page.evaluate(axe);
  const checkAccessibility = async () => assert.deepEqual(
    await page.evaluate(async () => (await axe.run(document)).violations.map(v => `${v.id} ${v.nodes[0].target}`)), []);
  const search = async prefix => { await fill("prefix", prefix); await click("Search"); };

  await click("State", "nav");
  await shows("No state stores yet");
  await node("login-1", server, "127.0.0.1:0", "stores");

  await t.test("each store has its size", async () => {
    await rows(2);
    await shows("KiB of");
    await checkAccessibility();
    await picture("stores");
  });

  await t.test("the keys come in pages, without the expired one", async () => {
    await click("sessions");
    await rows(50);
    assert.equal(await page.text("tbody .name"), "user.001");
    await click("Next");
    await shows("user.100");
    await click("Next");
    await rows(20);
  });

  await t.test("a search is part of the URL, and a value has its expiry", async () => {
    await search("user.07");
    await rows(10);
    assert.equal(new URL(page.url()).hash, "#/stores?store=sessions&prefix=user.07");
    assert.match(await page.text("tbody td:last-child"), /^in (2 h|1\d\d min)/);
    await click("user.071");
    await shows(String(2n ** 60n + 71n), ".opened");
    await shows("Expires", ".opened");
    await checkAccessibility();
    await picture("stores-search");

    await search("nobody");
    await shows("No key with this prefix");
    await click("Clear");
    await rows(50);
  });

  await t.test("keys and values stay text", async () => {
    await visit("#/stores?store=notes");
    await shows("never");
    await search("note.<img src=x");
    await shows("Clear");
    await shows("note.<img src=x", ".entries");
    await page.click(".entries button");
    await shows("<script>", ".opened");
    await harmless();
    await picture("stores-text");
    assert.deepEqual(page.problems, []);
  });

  await t.test("an unknown store is explained", async () => {
    await visit("#/stores?store=nothing");
    await shows("nothing", "main [role=alert]");
  });

  await t.test("without StateValues, only the sizes are shown", async () => {
    const viewer = await open((await node("viewer-1", server, "127.0.0.1:0", "read")).url + "#/stores", { width: 1024 });
    await controls(viewer).click("sessions");
    await controls(viewer).shows("Keys and values are hidden");
    assert.doesNotMatch(await viewer.text("main"), /user\.|Search/);
    assert.deepEqual(viewer.problems, []);
    await controls(viewer).picture("stores-read");
  });
});

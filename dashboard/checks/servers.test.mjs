// A cluster on three NATS servers loses a node and then a server.
import { test } from "node:test";
import assert from "node:assert/strict";
import { controls, natsCluster, node, open } from "./setup.mjs";

test("three servers", async t => {
  const servers = await natsCluster();
  const first = await node("orders-2", servers[0], "127.0.0.1:0");
  const second = await node("orders-3", servers[0], "127.0.0.1:0");
  const page = await open(first.url);
  const { click, confirm, fill, picture, rows, shows, visit } = controls(page);
  page.patience = 60_000;

  await t.test("the servers are listed", async () => {
    await click("Servers", "nav");
    await shows("would survive 1 server failure");
    await rows(3);
    assert.match(await page.text("table.servers tbody tr"), /^nats-1 up (leader of|follower).* 2\.\d+\.\d+ (\d+) of \2 .*GiB$/);
  });

  await t.test("a crashed node is retired", async () => {
    await second.stop();
    await visit("#/node/orders-3");
    await shows("orders-3 crashed", ".findings");
    await click("Retire…");
    await page.until(() => document.querySelector("dialog[open] [value=reroute]"));
    await page.click("dialog [value=reroute]");
    await picture("retire");
    await confirm("Retire");
    await page.until(() => !document.querySelector(".findings").textContent.includes("orders-3"));
    assert.deepEqual(page.problems, []);
  });

  await t.test("a crashed server is named", async () => {
    await servers[2].stop();
    await shows("NATS server nats-3 is down", "a.finding[href='#/servers']");
    await visit("#/servers");
    await shows("would not survive", "main header");
    await shows("down", "table.servers tbody tr:last-child");
    await picture("servers");
    await page.click("a.finding");
    await shows("catga remove nats-3", ".checks section");
  });

  await t.test("enlarging a stream without that server offers to delete nothing", async () => {
    await visit("#/streams");
    await click("Change dead");
    await fill("max_bytes", Math.ceil((await (await fetch(first.url + "api/v1/streams")).json()).streams.find(s => s.name === "dead").max_bytes * 1.1) + " B");
    await click("Save", "dialog[open]");
    // NATS knows the storage of the server only if its leader has heard from it before.
    const outcome = await page.until(() => document.querySelector("dialog[open] .problem, .notices [role=status]")?.textContent);
    t.diagnostic(outcome);
    assert.match(outcome, /^The limits of dead were changed|a NATS server of dead is down/);
    assert.doesNotMatch(outcome, /discard/);
    assert.equal(await page.text("dialog[open] [name=force]"), null);
  });
});

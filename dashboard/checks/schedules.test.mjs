// A real cluster with 5,000 schedules and an assigned task.
import assert from "node:assert/strict";
import { test } from "node:test";
import { controls, nats, node, open } from "./setup.mjs";

test("a schedule for every tenant", async t => {
  const server = await nats(), mailer = await node("mailer-1", server, "127.0.0.1:0", "tenants");
  const page = await open(mailer.url + "#/schedules", { width: 1280, height: 720 });
  const { visit, shows, rows, click, fill, confirm, harmless, picture } = controls(page);

  await t.test("schedules come in pages", async () => {
    await shows("1 to 50 of 5,000 schedules");
    await rows(50);
    for (const text of ["<img src=x>", `Key("account/tenant:0001")`, "mailer-1", "updated"]) await shows(text, "table");
    await harmless();
    await click("Next");
    await shows("51 to 100 of");
    await visit("#/schedules?cursor=99999");
    await shows("4,951 to 5,000 of");
  });

  await t.test("a schedule is found, paused and resumed", async () => {
    await fill("text", "TENANT:471");
    await click("Search");
    await rows(10);
    await click("Pause: tenant:4711");
    await confirm("Pause");
    await shows("paused", "table");
    await picture("many-schedules");

    await visit("#/schedules?state=paused");
    await rows(1);
    await click("Resume: tenant:4711");
    await confirm("Resume");
    await shows("No schedule matches.");
  });

  await t.test("the node of a task is found", async () => {
    await visit("#/owners");
    await shows("1 of 1 task running");
    await page.type("[aria-label='Find a task of scrape']", "db:");
    await shows("No node runs this task.");
    await page.keyboard.type("9100");
    await shows("It runs on mailer-1.");
    await picture("task");
  });
  assert.deepEqual(page.problems, []);

  await t.test("a viewer sees neither keys nor buttons", async () => {
    const viewer = await open((await node("viewer-1", server, "127.0.0.1:0", "read")).url + "#/schedules");
    await controls(viewer).rows(50);
    assert.doesNotMatch(await viewer.text("main"), /account|…/);
    assert.deepEqual(viewer.problems, []);
  });
});

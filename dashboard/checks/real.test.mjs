// The page in front of a real cluster: nodes that are processes of their own, and a NATS server that can be killed.
import { test } from "node:test";
import assert from "node:assert/strict";
import { demo, nats, node, open, wait } from "./setup.mjs";

const press = (page, label) => page.evaluate(l => document.querySelector(`button[aria-label="${l}"]`).click(), label);
const titles = page => page.texts(".finding h2");
const fine = () => document.querySelector(".finding h2")?.textContent === "Everything is fine";
const numbers = text => (text.match(/\d[\d,]*/g) ?? []).map(n => +n.replaceAll(",", ""));

test("the demo: kill, hang and start nodes, and lose nothing", async t => {
  const page = await open((await demo()).url, { width: 1280, height: 640 });
  const ledger = async () => Object.fromEntries((await page.texts(".totals div")).map(x => [x.replace(/ [\d,]+$/, ""), numbers(x)[0]]));
  await page.until(fine);

  const killed = Date.now();
  await press(page, "Kill n2");
  await page.until(() => [...document.querySelectorAll(".finding h2")].some(e => e.textContent === "n2 crashed or was disconnected"));
  const seen = Date.now() - killed;
  // What moved has begun again a moment later. It is what had been delivered to n2. The ledger counts what n2 had begun.
  await page.until(() => /messages? failed over to/.test(document.querySelector(".finding p").textContent));
  await page.patches(3);
  const told = (await page.texts(".finding")).find(f => f.startsWith("n2 crashed")), again = (await ledger())["Redelivered"];
  t.diagnostic(`on the page after ${seen} ms: ${told}; run again: ${again}`);
  const [, noticed] = /Detected after ([\d.]+ m?s)\./.exec(told), moved = +/(\d+) messages? failed over/.exec(told)[1];
  assert.ok(parseFloat(noticed) * (noticed.endsWith(" ms") ? 1 : 1000) < 2000, noticed);
  assert.ok(seen < 20_000, `${seen} ms`);
  assert.ok(Math.abs(moved - again) <= 16, `${moved} messages moved, and ${again} have run again`);

  await press(page, "Start n2");
  await press(page, "Start n2"); // a double click
  await page.until(fine);
  const crash = (await page.texts(".events li")).find(e => e.includes("crashed"));
  assert.match(crash, /^n2 crashed or was disconnected, detected after [\d.]+ m?s; \d+ messages? failed over to n\d/);

  await press(page, "Hang n3");
  await page.until(() => [...document.querySelectorAll(".finding h2")].some(e => e.textContent === "n3 stopped responding"));
  await press(page, "Start n3");
  await page.until(() => document.querySelectorAll("tr.online").length === 4);
  const end = await ledger();
  assert.equal(end.Lost, 0);
  assert.ok(end.Done > 100);
  assert.deepEqual(page.problems, []);
});

test("a cluster of processes", async t => {
  let server = await nats(), first = await node("orders-1", server, "127.0.0.1:0"), third = await node("orders-3", server, "127.0.0.1:0");
  const second = await node("orders-2", server, "127.0.0.1:0", "read");
  const page = await open(first.url + "#/dead"), at = url => new URL(url).host;
  const type = async (...keys) => { for (const k of keys) { await page.keyboard.press(k); await wait(30); } };

  await t.test("texts of users stay text", async () => {
    for (const hash of ["#/dead", "#/schedules", "#/owners", "#/work/order.place", "#/doctor", "#/node/orders-1"]) {
      await page.evaluate(h => { location.hash = h; }, hash);
      await page.patches(2);
      assert.equal(await page.evaluate(() => document.querySelectorAll("main :is(img, script)").length), 0, hash);
    }
    assert.match(await page.text(".panel"), /<img src=x onerror="document\.title='harmed'">'" שלום/);
    assert.doesNotMatch(await page.title(), /^harmed/);
  });

  await t.test("a group of dead letters is replayed by keyboard alone", async () => {
    await type("5");
    await page.until(() => document.querySelectorAll(".letters nav a").length === 2);
    await type("j", "Enter");
    await page.until(() => document.querySelector(".group h2")?.textContent.startsWith("the bank answered"));
    for (let i = 0; i < 12 && !await page.evaluate(() => document.activeElement.textContent.startsWith("Replay")); i++) await type("Tab");
    await type("Enter");
    await page.until(() => document.querySelector("dialog[open]"));
    assert.equal(await page.text("dialog h2"), "Replay 3 messages?");
    await type("Tab", "Enter");
    await page.until(() => document.querySelector(".notices [role=status]")?.textContent === "3 messages replayed. 3 failed again.");
    await page.until(() => [...document.querySelectorAll(".letters nav a")].some(a => /^order\.place3the bank/.test(a.textContent)));
    await page.until(() => /Error\s*the bank answered 502/.test(document.querySelector(".letter")?.textContent));
  });

  await t.test("the doctor follows what happens, and leads to the button that mends it", async () => {
    const found = title => page.until(t => [...document.querySelectorAll(".checks h2")].some(e => e.textContent === t), title);
    await page.evaluate(() => { location.hash = "#/doctor"; });
    const pause = verb => fetch(`${first.url}api/v1/kinds/order.place/${verb}`, { method: "POST", body: `{"nodes":["orders-2"]}` });
    await pause("pause");
    await found("order.place is paused on orders-2");
    await page.evaluate(() => [...document.querySelectorAll(".checks a")].find(a => a.textContent === "Open order.place").click());
    await page.until(() => [...document.querySelectorAll(".bar button")].some(b => b.textContent === "Resume…"));
    await page.evaluate(() => { location.hash = "#/doctor"; });
    await found("order.place is paused on orders-2");
    await pause("resume");
    await page.until(() => ![...document.querySelectorAll(".checks h2")].some(e => e.textContent.includes("paused")));
  });

  await t.test("a viewer without rights sees no body, no error and no button", async () => {
    const viewer = await open(second.url + "#/dead");
    await viewer.until(() => document.querySelector(".row"));
    await viewer.evaluate(() => document.querySelector(".row").click());
    await viewer.patches(1);
    assert.match(await viewer.text(".letters"), /order\.place/);
    for (const hash of ["#/dead", "#/work/order.place", "#/"]) {
      await viewer.evaluate(h => { location.hash = h; }, hash);
      await viewer.patches(1);
      assert.doesNotMatch(await viewer.evaluate(() => document.body.innerText), /Replay|Drop|Pause…|bank|ana@example/, hash);
    }
    for (const path of ["state", "dead", "dead?group=kind:order.place", "kinds/order.place", "owners", "history", "doctor"]) {
      const r = await fetch(second.url + "api/v1/" + path);
      assert.equal(r.status, 200, path);
      assert.doesNotMatch(await r.text(), /bank|ana@example|goroutine/, path);
    }
    for (const path of ["dead/replay", "dead/drop", "kinds/order.place/pause", "kinds/order.place/resume"]) {
      assert.equal((await fetch(second.url + "api/v1/" + path, { method: "POST", body: `{"group":"kind:order.place"}` })).status, 403, path);
    }
    await viewer.close();
  });

  await page.evaluate(() => { location.hash = "#/"; });
  await page.bringToFront();

  await t.test("a killed process is a crashed node", async () => {
    await third.stop();
    await page.until(() => [...document.querySelectorAll(".finding h2")].some(e => e.textContent === "orders-3 crashed or was disconnected"));
    third = await node("orders-3", server, "127.0.0.1:0");
    await page.until(() => document.querySelectorAll("tr.online").length === 3);
  });

  await t.test("while NATS is away, the page says so and never that all is fine", async () => {
    // Nothing else is wrong, so that the page could say it.
    const groups = async () => (await (await fetch(first.url + "api/v1/dead")).json()).groups;
    for (const g of await groups()) await fetch(first.url + "api/v1/dead/drop", { method: "POST", body: JSON.stringify({ group: g.id }) });
    await page.until(fine);
    await page.evaluate(() => {
      window.said = [];
      const text = selector => document.querySelector(selector)?.textContent;
      new MutationObserver(() => window.said.push(text(".finding h2") + (text(".seen") === "Live" ? "" : ", not live")))
        .observe(document.body, { subtree: true, childList: true, characterData: true });
    });
    const address = at(server.url);
    await server.stop();
    await page.until(() => document.querySelector(".seen").textContent.startsWith("NATS unreachable since"));
    await page.patches(3);
    assert.equal((await titles(page))[0], "NATS is unreachable");
    assert.equal(await page.evaluate(() => document.querySelector("a.finding").hash), "#/doctor?code=nats_away");
    server = await nats(address);
    await page.until(() => document.querySelector(".seen").textContent === "Live");
    const said = await page.evaluate(() => window.said);
    assert.ok(said.includes("NATS is unreachable, not live") && !said.includes("Everything is fine, not live"), said.join("\n"));
    await page.until(() => document.querySelectorAll("tr.online").length === 3);
  });

  await t.test("a list that is opened while NATS is away loads once it is back", async () => {
    const address = at(server.url);
    await server.stop();
    await page.evaluate(() => { location.hash = "#/jobs"; });
    await page.until(() => document.querySelector(".notices").textContent.includes("NATS is unreachable"));
    server = await nats(address);
    await page.until(() => document.querySelector("main").textContent.includes("There are no jobs") && !document.querySelector("[role=alert]"));
    await page.evaluate(() => { location.hash = "#/"; });
  });

  await t.test("a lost connection is said, and mends itself", async () => {
    const address = at(first.url);
    await first.stop();
    await page.until(() => document.querySelector(".seen").textContent === "Not connected");
    assert.equal((await titles(page))[0], "The dashboard is disconnected");
    first = await node("orders-1", server, address);
    await page.until(() => document.querySelector(".seen").textContent === "Live");
  });
});

// Every screen and every action of a real cluster, behind a proxy that makes the API fail, refuse or lag.
import { test } from "node:test";
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { controls, nats, node, open, wait } from "./setup.mjs";

// Each screen with the route that it loads, and a field of the response that it shows.
const screens = [
  ["#/", "live", "text"], ["#/work", "live", "cluster"], ["#/servers", "live", "name"], ["#/node/orders-1", "nodes/orders-1", "service"],
  ["#/work/account.sync", "kinds/account.sync", "key"], ["#/jobs", "jobs", "id"], ["#/jobs/refund-1042", "job", "kind"],
  ["#/queued", "queued", "kind"], ["#/dead", "dead", "reason"], ["#/groups", "groups", "pattern"],
  ["#/groups/billing", "groups", "pattern"], ["#/schedules", "schedules", "spec"], ["#/owners", "owners", "name"],
  ["#/streams", "streams", "name"], ["#/doctor", "doctor", "found"], ["#/presence", "presence", "name"],
  ["#/presence/staff", "presence/staff", "key"], ["#/stores", "stores", "name"], ["#/stores?store=visits", "stores/visits", "key"],
];

// Each action with its screen, the buttons that lead to it, what its dialog has to name, and the choice that it needs.
const actions = [
  ["#/work/order.place", ["Pause…"], "order.place"], ["#/work/newsletter.send", ["Resume…"], "newsletter.send"],
  ["#/jobs/refund-1042", ["Cancel…"], "refund-1042"], ["#/jobs/export-tonight", ["Run now…"], "export-tonight"],
  ["#/jobs/export-57", ["Delete…"], "export-57"], ["#/queued?kind=newsletter.send", ["newsletter.send", "Drop…"], "newsletter.send"],
  ["#/queued?kind=newsletter.send", ["Purge…"], "newsletter.send"], ["#/dead?key=k", ["Drop…"], "report.export the bucket"],
  ["#/groups", ["Rewind billing.on.order.paid"], "billing.on.order.paid", "all"], ["#/schedules", ["Run now: nightly"], "nightly"],
];

const failures = {
  outage: [503, "application/json", JSON.stringify({ error: { code: "stale", message: "NATS is unreachable. Try again later." } })],
  refused: [401, "text/plain", "Unauthorized"],
  login: [200, "text/html", "<h1>Log in</h1>"],
};

// startProxy returns an object whose fields control the API. failure is an entry of failures, a request for route waits for
// the promise gate, and mark precedes each value of field in the responses of that route.
async function startProxy(t, upstream) {
  const api = { failure: null, gate: null, route: "", field: "", mark: "", streams: new Set() };
  const server = createServer(async (req, res) => {
    const route = /^\/api\/v1\/([^?]*)/.exec(req.url)?.[1], isChosen = route === api.route || req.method === "POST";
    if (isChosen) await api.gate;
    const fails = route && api.failure && (route !== "live" || isChosen);
    if (fails) return res.writeHead(api.failure[0], { "Content-Type": api.failure[1] }).end(api.failure[2]);

    const { mark, field } = api, headers = { ...req.headers, "accept-encoding": "identity" };
    const forwarded = request(new URL(req.url, upstream), { method: req.method, headers }, reply => {
      delete reply.headers["content-length"];
      res.writeHead(reply.statusCode, reply.headers);
      reply.on("data", data => res.write(isChosen && mark ? data.toString().replaceAll(`"${field}":"`, `"${field}":"${mark}`) : data));
      reply.on("end", () => res.end());
    });
    req.pipe(forwarded.on("error", () => res.destroy()));
    if (route === "live") api.streams.add(res);
    res.on("close", () => { api.streams.delete(res); forwarded.destroy(); });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => { server.close(); server.closeAllConnections(); });
  return Object.assign(api, { url: `http://127.0.0.1:${server.address().port}/` });
}

test("the dashboard tells the truth", async t => {
  const server = await nats(), office = await node("orders-1", server, "127.0.0.1:0", "office");
  await node("billing-worker-7d9f8b6c54-x2k4a", server, "127.0.0.1:0", "features");
  const api = await startProxy(t, office.url), page = await open(api.url, { width: 1280, height: 720 });
  const { click, confirm, fill, picture, shows, visit } = controls(page);
  const says = text => page.until(s => document.querySelector(".seen")?.textContent.startsWith(s), text);
  const resize = width => page.setViewport({ ...page.viewport(), width });
  // skip moves the clock of the page forward, so that everything is due for a refresh.
  const skip = () => page.evaluate(async () => {
    const { store, refresh } = await import(new URL("store.js", location.href)), now = Date.now;
    Date.now = () => now() + 60_000;
    store.skew -= 60_000;
    refresh();
  });
  const change = async settings => {
    Object.assign(api, settings);
    if (api.route === "live") for (const stream of api.streams) stream.destroy();
    await skip();
  };
  let marks = 0;
  const follows = async () => {
    await change({ failure: null, gate: null, mark: `v${++marks}-` });
    await shows(api.mark, "body");
    await says("Live");
    await page.until(() => !document.querySelector("main [role=alert]"));
  };
  const reset = () => Object.assign(api, { failure: null, gate: null, route: "", mark: "" });

  const [{ seq }] = (await (await fetch(office.url + "api/v1/dead?group=kind:report.export")).json()).letters;
  screens.push([`#/dead?seq=${seq}`, `dead/${seq}`, "reason"]);

  await t.test("the table has every page", async () => {
    const linked = await page.evaluate(() => [...document.querySelectorAll("nav[aria-label=Pages] a")].map(a => a.hash));
    assert.deepEqual(linked.filter(hash => !screens.some(s => s[0] === hash)), []);
  });

  for (const [hash, route, field] of screens) await t.test(hash, async () => {
    const isLoaded = route !== "live", elsewhere = hash === "#/servers" ? "#/work" : "#/servers";
    const leave = async () => {
      await visit(elsewhere);
      await page.until(h => document.querySelector(".top [aria-current]").hash === h, elsewhere);
    };
    reset();
    await resize(1280);
    await leave();

    // It is opened during an outage.
    await change({ route, field, failure: failures.outage });
    await visit(hash);
    await shows("NATS is unreachable", ".notices");
    await says(isLoaded ? "Retrying" : "Not connected");
    await follows();

    // The login expires, and is renewed.
    await change({ failure: marks % 2 ? failures.refused : failures.login });
    await shows("login may have expired", ".notices");
    if (isLoaded) assert.ok(!(await page.text("main")).includes(api.mark), "the data has outlived the login");
    await follows();

    // The viewer points at a row, selects it, leaves, and goes back.
    await page.evaluate(() => {
      document.querySelector("tbody td")?.dispatchEvent(new PointerEvent("pointermove", { bubbles: true, pointerType: "mouse" }));
      document.querySelector("td.pick input, .queued .disclose")?.click();
    });
    if (["jobs", "queued"].includes(route)) await says("List held");
    await leave();
    await page.goBack();
    await shows(api.mark, "body");
    await follows();

    // After a reload, the API is slow.
    api.gate = wait(1500);
    await page.reload({ waitUntil: "domcontentloaded" });
    await shows(api.mark, "body");
    if (isLoaded) {
      const { promise, resolve } = Promise.withResolvers();
      await change({ gate: promise });
      await says("As of");
      resolve();
      await says("Live");
    }
    await follows();

    await resize(390);
    assert.deepEqual(await page.evaluate(() => ({
      overflow: Math.max(0, document.documentElement.scrollWidth - innerWidth),
      hidden: [...document.querySelectorAll(".bar > .note, .usage .dim")].filter(e => !e.checkVisibility() && !e.closest(".lesser")).map(e => e.textContent),
    })), { overflow: 0, hidden: [] });
  });

  reset();
  await page.reload();
  for (const [hash, buttons, object, choice] of actions) await t.test(`${hash} ${buttons.at(-1)}`, async () => {
    await resize(1280);
    await visit(hash);
    for (const label of buttons) await click(label);
    await page.until(() => document.querySelector("dialog[open] footer button:last-child:enabled"));
    await shows(object, "dialog");
    if (choice) await page.click(`dialog [value=${choice}]`);

    const { promise, resolve } = Promise.withResolvers();
    api.gate = promise;
    await page.click("dialog footer button:last-child");
    await page.until(() => /^(Stop|Hide)$/.test(document.querySelector("dialog footer button").textContent));
    await page.click("dialog footer button");
    await shows("has been sent, and continues", ".notices");
    api.failure = failures.outage;
    resolve();
    await shows("NATS is unreachable", ".notices [role=status]");
    reset();

    for (const width of [1280, 390]) {
      await resize(width);
      assert.deepEqual(await page.evaluate(() => [0, 1e6].map(y => {
        scrollTo(0, y);
        const { top, bottom } = document.querySelector(".notices [role=status]").getBoundingClientRect();
        return top >= 0 && bottom <= innerHeight;
      })), [true, true]);
    }
    await picture("outcome-" + buttons.at(-1).split(/\W/)[0]);
    await click("Dismiss");
  });
  await resize(1280);

  await t.test("the answer for an earlier key is discarded", async () => {
    await visit("#/owners");
    await shows("Key partitions");
    await page.type("[aria-label='Find a key']", "..");
    await shows("Key .. is in partition");
    api.failure = failures.outage;
    await page.keyboard.type("x");
    await shows("NATS is unreachable", ".note[aria-live]:has(+ .keys)");
    reset();
    await shows("Key ..x is in partition");
  });

  await t.test("an action says that it has changed nothing", async () => {
    await visit("#/groups");
    await click("Skip analytics.on.order.paid");
    await fill("time", "2020-01-01T00:00");
    await page.click("dialog [value=part]");
    await confirm("Skip");
    await shows("Nothing to skip");
    await visit("#/streams");
    await click("Change mail");
    await fill("max_per_subject", await page.until(() => /\d+,000/.exec(document.querySelector("table").innerText.match(/^mail\s.*/ms)[0].split("later")[0])?.[0]));
    await confirm("Save");
    await shows("mail already has these limits");
  });

  await t.test("only a replayed dead letter counts as failed again, and its group stays open", async () => {
    await visit("#/dead");
    await page.until(() => document.querySelector(".letters nav a:first-child[aria-current]"));
    await page.evaluate(() => { // Another group becomes the largest.
      const real = window.fetch;
      window.fetch = async (url, o) => {
        const response = await real(url, o), body = url.endsWith("/dead") && await response.json();
        return body ? Response.json({ ...body, groups: body.groups.toReversed() }) : response;
      };
    });
    await skip();
    await page.until(() => document.querySelector(".letters nav a:last-child[aria-current]"));

    await page.evaluate(() => [...document.querySelectorAll(".letters nav a")].find(a => a.textContent.includes("the bank")).click());
    await shows("the bank", ".letter");
    await click("Replay", ".letter");
    await confirm("Replay");
    await shows("1 message replayed. 1 failed again.");
  });

  await t.test("a retried job of a paused kind says so", async () => {
    await fetch(`${office.url}api/v1/kinds/report.export/pause`, { method: "POST", body: `{"persistent":true}` });
    await visit("#/jobs?status=failed");
    await click("export-57");
    await click("Retry…");
    await confirm("Retry job");
    await shows("queued: its kind is paused", "aside");
    assert.equal(await page.evaluate(() => document.querySelector("h1 a").hash), "#/jobs?status=failed");
  });

  await t.test("a search leads to events, ignores a pasted space, and keeps its previous page", async () => {
    await visit("#/queued?state=ready&key=none");
    await click("analytics");
    await page.until(() => location.hash.endsWith("key=none&group=analytics"));
    await visit("#/queued");
    await click("Next");
    await shows("Previous");
    await page.reload();
    await shows("Previous");
    await fill("id", "export-tonight ");
    await click("Search");
    await controls(page).rows(1);
  });

  await t.test("the name of a pod is shown in full, and any name is safe in a URL", async () => {
    for (const width of [390, 1280]) for (const hash of ["#/", "#/work/order.place", "#/presence", "#/node/constructor", "#/work/constructor"]) {
      await resize(width);
      await visit(hash);
      await shows(hash === "#/work/constructor" ? "No node handles" : "x2k4a", hash === "#/" ? "table" : "main");
      const clipped = await page.evaluate(() => [...document.querySelectorAll("td.name, td.name span")].filter(e => e.scrollWidth > e.clientWidth).length);
      assert.equal(clipped, 0, hash);
      if (hash === "#/" && width === 1280) await picture("pods");
    }
  });

  await t.test("each finding leads to its fix", async () => {
    await visit("#/");
    await page.until(() => document.querySelector(".findings .more"));
    await page.click(".findings .more");
    for (const href of new Set(await page.evaluate(() => [...document.querySelectorAll("a.finding")].map(a => a.hash)))) {
      assert.match(href, /^#\/\w/);
    }
    await visit("#/work/newsletter.send");
    await page.until(() => document.querySelector("a.finding[href^='#/doctor']"));
    await page.click("a.finding[href^='#/doctor']");
    await shows("catga resume newsletter.send", ".checks section");
  });
  assert.deepEqual(page.problems.filter(p => !/^(Failed to load resource|EventSource)/.test(p)), []);
});

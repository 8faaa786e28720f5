// One pass over the dashboard of a real cluster, through a reverse proxy that rewrites the Host header.
import { test } from "node:test";
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { nats, node, open } from "./setup.mjs";

// startProxy serves upstream below /cluster/ and, like nginx by default, does not pass on the browser's host. Its URL
// has a host name, because browsers send Sec-Fetch-Site to loopback addresses even without TLS.
async function startProxy(t, upstream) {
  const proxy = createServer((req, res) => {
    const headers = { ...req.headers, host: new URL(upstream).host };
    const forwarded = request(upstream + req.url.replace(/^\/(cluster\/)?/, ""), { method: req.method, headers }, reply => {
      reply.pipe(res.writeHead(reply.statusCode, reply.headers));
    });
    req.pipe(forwarded.on("error", () => res.destroy()));
    res.on("close", () => forwarded.destroy());
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => { proxy.close(); proxy.closeAllConnections(); });
  return `http://proxy.test:${proxy.address().port}/cluster/`;
}

test("a real cluster behind a proxy", async t => {
  const server = await nats(), first = await node("orders-1", server, "127.0.0.1:0");
  const second = await node("orders-2", server, "127.0.0.1:0");
  const page = await open(await startProxy(t, first.url));
  const visit = hash => page.evaluate(h => { location.hash = h; }, hash);
  const shows = text => page.until(s => document.querySelector("main").textContent.includes(s), text);
  const confirm = async label => {
    await page.until(l => {
      const button = [...document.querySelectorAll("main button")].find(b => b.textContent === l);
      button?.click();
      return Boolean(button);
    }, label);
    await page.until(() => document.querySelector("dialog[open] footer"));
    await page.evaluate(() => document.querySelector("dialog footer button:last-child").click());
    await page.until(() => !document.querySelector("dialog[open]"));
  };

  await t.test("every page renders, and user data stays text", async () => {
    for (const [hash, text] of [
      ["#/node/orders-1", "<img src=x"], ["#/work", "order.place"], ["#/work/order.place", "Nodes that handle it"],
      ["#/dead", "the bank answered 502"], ["#/owners", "Partitions"], ["#/doctor", "Replicas"],
      ["#/jobs", "There are no jobs"], ["#/queued?key=nobody", "No queued message matches"], ["#/groups", "No consumer groups"],
      ["#/schedules", "nightly"], ["#/streams", "dead letters"], ["#/servers", "would not survive"],
    ]) {
      await visit(hash);
      await shows(text);
      assert.equal(await page.evaluate(() => document.querySelectorAll("main :is(img, script)").length), 0, hash);
    }
  });

  await t.test("dead letters are replayed", async () => {
    await visit("#/dead");
    await shows("Attempts");
    await page.patches(1); // the open dead letter is looked up once more, which must not overlap with its replay
    await confirm("Replay all 3");
    await shows("3 messages replayed.");
  });

  await t.test("a kind is paused and resumed", async () => {
    await visit("#/work/order.place");
    await confirm("Pause…");
    await shows("order.place is paused");
    await confirm("Resume…");
    await shows("Pause…");
  });

  await t.test("a crash arrives through the event stream", async () => {
    await visit("#/");
    await second.stop();
    await shows("orders-2 crashed");
  });
  assert.deepEqual(page.problems, []);
});

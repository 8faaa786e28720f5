// Replays recorded responses of the API, for the situations that a real cluster cannot provide in a test. A file in
// recorded/ maps routes to their responses. A real node serves everything else, including the pages and their headers.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";

// load returns a recording whose times are shifted, so that it ends now.
function load(name) {
  const text = readFileSync(new URL(`recorded/${name}.json`, import.meta.url), "utf8");
  const age = Date.now() - Date.parse(JSON.parse(text).state.time);
  const isTime = v => typeof v === "string" && /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(v);
  return JSON.parse(text, (_, v) => isTime(v) ? new Date(Date.parse(v) + age).toISOString() : v);
}

// stale is a cluster whose dashboard lost NATS 14 seconds ago.
function stale() {
  const r = load("incident"), since = new Date(Date.now() - 14_000).toISOString();
  const detail = "billing-1 cannot reach NATS, or JetStream has no quorum. The data shown is stale.";
  r.state.stale_since = since;
  r.state.findings = [{ level: "bad", code: "nats_away", role: "risk", title: "NATS is unreachable", detail, since, lasts: true }];
  r.doctor.checks = [{ name: "Connection", level: "bad", found: "NATS is unreachable.", fix: "catga servers", took_ms: 2000 }];
  return r;
}

// big repeats the nodes and kinds of the incident until there are 1,000 nodes in 20 services, and 200 kinds.
function big() {
  const r = load("incident"), { state, history } = r;
  const online = Object.keys(state.nodes).filter(id => state.nodes[id].state === "online"), kinds = Object.keys(state.kinds);
  const services = Object.keys(history.services), extraServices = 20 - services.length;

  for (let i = Object.keys(state.nodes).length; i < 1000; i++) {
    const model = i % 111 === 0 ? "billing-2" : online[i % online.length]; // billing-2 has crashed
    const service = `service${i % extraServices}`, id = `${service}-${i}`;
    state.nodes[id] = { ...state.nodes[model], service, ...i % 166 === 0 && { state: "draining" } };
    history.nodes[id] = history.nodes[model];
    history.services[service] = history.services[services[i % extraServices % services.length]];
    r.owners.keys.owners.push({ node: id, slots: 1 });
  }
  for (let i = kinds.length; i < 200; i++) {
    const model = kinds[i % kinds.length], name = `${model}.v${i}`;
    state.kinds[name] = { ...state.kinds[model], dead: 0, dead_new: 0 };
    history.kinds[name] = history.kinds[model];
  }

  state.period_ms = 5000;
  state.totals = { ...state.totals, nodes: 1000, online: Object.values(state.nodes).filter(n => n.state !== "offline").length };
  return r;
}

// nextPatch changes every rate and backlog by up to 3 %, as in a cluster under load.
function nextPatch(state, n) {
  const time = new Date().toISOString();
  if (state.stale_since) return { time };

  const vary = (item, i) => Object.fromEntries(["per_s", "arriving_per_s", "failed_per_s", "waiting", "p50_ms", "p99_ms"]
    .filter(field => item[field] > 0)
    .map(field => {
      const value = item[field] * (1 + 0.03 * Math.sin(n + i));
      return [field, field === "waiting" ? Math.round(value) : Number(value.toPrecision(3))];
    }));
  const varyAll = items => Object.fromEntries(Object.entries(items).map(([id, item], i) => [id, vary(item, i)]));
  return { time, nodes: varyAll(state.nodes), kinds: varyAll(state.kinds), totals: vary(state.totals, 0) };
}

function streamState(state, res) {
  const send = (event, data) => res.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
  res.writeHead(200, { "Content-Type": "text/event-stream" });
  send("state", { ...state, time: new Date().toISOString() });

  let n = 0;
  const timer = setInterval(() => send("patch", nextPatch(state, n++)), state.period_ms);
  res.on("close", () => clearInterval(timer));
}

// findResponse returns undefined for a route that is not recorded.
function findResponse(r, route, query) {
  if (route === "history") { // Like the API, it has the series of one service's nodes, or of all nodes if they are few.
    const service = query.get("service"), all = Object.entries(r.history.nodes);
    const nodes = all.filter(([id]) => service ? r.state.nodes[id].service === service : all.length <= 100);
    return { ...r.history, nodes: Object.fromEntries(nodes) };
  }
  if (route === "dead" && query.has("group")) {
    const { letters } = r[`dead?group=${query.get("group")}`], limit = Number(query.get("limit"));
    return { letters: letters.slice(0, limit), next: letters.length > limit ? letters[limit - 1].seq : undefined };
  }
  if (route.startsWith("dead/")) {
    return Object.values(r).flatMap(response => response.letters ?? []).find(l => route === `dead/${l.seq}`);
  }
  return r[route];
}

// startReplay serves the scenario incident, markup, empty, stale or big in front of the dashboard at upstream.
export async function startReplay(scenario, upstream) {
  const recording = { stale, big }[scenario]?.() ?? load(scenario);
  const server = createServer((req, res) => {
    const url = new URL(req.url, upstream), route = decodeURIComponent(url.pathname).replace("/api/v1/", "");
    if (route === "live") return streamState(recording.state, res);

    const response = req.method === "GET" && findResponse(recording, route, url.searchParams);
    if (response) return res.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(response));

    const forwarded = request(url, { method: req.method, headers: req.headers }, reply => {
      reply.pipe(res.writeHead(reply.statusCode, reply.headers));
    });
    req.pipe(forwarded.on("error", () => res.destroy()));
  });

  await once(server.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${server.address().port}/`, close: () => { server.close(); server.closeAllConnections(); } };
}

// Package dashboard serves a web dashboard, a JSON API and Prometheus metrics for a Catga cluster. The dashboard shows
// membership and failovers, the backlog, throughput and latency of each message kind, jobs, queued messages, dead
// letters, consumer groups, leaders, schedules, presence directories, state stores, streams and NATS servers, and the
// results of health checks.
//
//	mux.Handle("/cluster/", http.StripPrefix("/cluster", dashboard.Handler(node, dashboard.Config{})))
//	mux.Handle("/metrics", dashboard.Metrics(node))
//
// [Handler] serves the dashboard, its API and its event stream under any path. The node may be a member or an observer.
// The dashboard has no authentication of its own: by default it is read-only and hides everything that can contain
// customer data. Set [Config.Authorize] to restrict access or to allow more. The actions that manage jobs, queued
// messages, consumer groups and streams, retire nodes or show the values of state stores must also be listed in
// [Config.Enable]. [Inspect] gives programs the state of the cluster without HTTP.
//
// An unwatched dashboard puts no load on the cluster. The first viewer starts a single polling loop in this process,
// which all viewers share and which stops ten seconds after the last one has disconnected.
package dashboard

// Where things are:
//
//   - documents.go: the JSON documents.
//   - http_*.go: the routes. http_handler.go has the authorization, http_manage.go the routes that call the node,
//     http_live.go the event stream, and http_metrics.go the Prometheus endpoint, whose metrics internal/gauges defines.
//   - inspect*.go: Inspector, which reads the cluster. inspect_evidence.go has the data that a State does not encode.
//   - finding*.go: pure functions that derive totals and findings from a State. finding_codes.go declares each finding with
//     its check and its causes, and finding_causes.go explains why a backlog waits. format.go formats their texts.
//   - doctor*.go: presents the findings as health checks, and adds hints.
//   - web: the static files, which need no build step. Every page gets its data from load in store.js, and every action runs
//     through perform in parts.js. Directory checks tests them in a browser, with the cluster of internal/shop and with
//     recorded responses.
//   - prometheus: alert rules and a Grafana dashboard.

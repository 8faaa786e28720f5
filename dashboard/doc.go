// Package dashboard serves a web dashboard, a JSON API and Prometheus metrics for a Catga cluster. The dashboard shows
// membership and failovers, the backlog, throughput and latency of each message kind, jobs, queued messages, dead
// letters, consumer groups, leaders, schedules, streams and NATS servers, and the results of health checks.
//
//	http.Handle("/cluster/", http.StripPrefix("/cluster", dashboard.Handler(node, dashboard.Config{})))
//	http.Handle("/metrics", dashboard.Metrics(node))
//
// [Handler] serves the dashboard, its API and its event stream under any path. The node may be a member or an observer.
// The dashboard has no authentication of its own: by default it is read-only and hides everything that can contain
// customer data. Set [Config.Authorize] to restrict access or to allow more, and [Config.Enable] to manage jobs, queued
// messages, consumer groups and streams. [Inspect] gives programs the state of the cluster without HTTP.
//
// An unwatched dashboard puts no load on the cluster. The first viewer starts a single polling loop in this process,
// which all viewers share and which stops ten seconds after the last one has disconnected.
//
// # Where things are
//
//   - handler.go, deadletters.go: the API routes and authorization. proxy.go: mount points, proxies and CSRF.
//   - manage.go: the routes that need an [Inspector], and their query parameters. They are implemented in jobs.go,
//     queued.go, pause.go, retire.go, subscriptions.go and streams.go. flow.go: the lanes and keys of a kind.
//   - live.go: the event stream.
//   - documents.go: the [Source] interface and the JSON documents.
//   - inspector.go, details.go, owners.go, replay.go: [Inspector], the Source for a real cluster.
//   - rates.go, events.go, deadnews.go: rates from counters, membership events, and recent dead letters.
//   - findings.go: pure functions that derive totals and findings from a [State]; format.go formats their texts.
//   - causes.go: why a backlog waits, and the remedy. evidence.go: the data behind it that a State does not encode.
//   - failures.go, incidents.go: findings about failing messages and jobs. outcomes.go: the rates and metrics of jobs.
//   - warnings.go: findings and hints about consumer groups, limits, pauses and shared kinds.
//   - backlogs.go: completes the history of a backlog for the periods in which no node received a message.
//   - capacity.go: detects and reports full streams and mailboxes.
//   - servers.go: the NATS servers and the replicas of the streams, with their findings and metrics.
//   - doctor.go: suggested fixes and hints. checklist.go: presents the findings as health checks.
//   - metrics.go: the Prometheus endpoint. Directory prometheus has alert rules and a Grafana dashboard.
//   - files.go, web: the static files, which need no build step. Directory checks tests them in a browser.
package dashboard

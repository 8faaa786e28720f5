// Package routing delivers messages to the handlers of a cluster: RPC calls and at-most-once messages over core NATS,
// and durable messages over JetStream. It has no membership of its own. Most programs should import package cluster
// instead, which combines this package with the membership of package kvregistry and adds typed messages.
//
// A [Router] belongs to one node and learns about the other nodes only through [Router.Update]:
//
//	r, err := routing.New(nc, routing.Config{Cluster: "shop", Node: "orders-1"})
//	r.Handle("order.place", placeOrder, routing.HandleOptions{})
//	err = r.Open(ctx)           // the node can send and call
//	err = r.Prepare(ctx, token) // other nodes can send to it; durable messages wait
//	r.Update(members, true)
//	err = r.Start(ctx)          // handlers for durable messages run
//
// # Errors
//
// The error of a failed send or call is a [*HandlerError], or wraps [ErrNotDelivered] or [ErrUnknown] together with the
// cause. A canceled context is one such cause.
//
// # Source layout
//
//   - router.go: the lifecycle of a Router. view.go: its view of the members. internals.go: what only package cluster
//     may call.
//   - send.go, call.go, gather.go, schedule.go, topic.go, pack.go, handle.go, deadletters.go: one file per operation.
//   - message.go: the validation of headers and sizes. reuse.go: the warning about IDs that are reused for new work.
//   - ask.go: control requests between nodes. overview.go: the statistics that those requests return.
//   - target.go: the targets. A new target needs a function there and one in package cluster. If it selects a single
//     node in a new way, it also needs a rule in internal/members, which destination.go must apply in both destinations
//     and reselectNode. The tests in internal/testing/rules name the docs to update.
//   - declared.go: what happens to the messages of a kind in Config.Sends before any node handles it.
//   - destination.go: the subject on which a durable message is stored, and the headers that record its target, so that
//     another node can be selected when the first one is lost.
//   - internal/members: which nodes handle a kind, and load balancing among them.
//   - internal/handler: runs handlers, limits their concurrency, and decides between retry and dead letter.
//   - internal/delivery: what happens to one durable message, on every path.
//   - internal/request: calls and at-most-once messages.
//   - internal/msgstore: writes and reads the streams, including delayed messages, retries and schedules.
//   - internal/queue: pulls durable messages, runs them, and schedules their retries.
//   - internal/keys: per-key ordering, rate limits and lanes. keys.go and lanes.go connect it to the Router.
//   - internal/groups: consumer groups. event.go connects it to the Router, and hints.go points out the wrong model.
//   - internal/limiter: limits that span keyed and other messages. limits.go connects it to the Router.
//   - internal/dispatch: the plumbing that keys, groups and limiter share.
//   - internal/recovery: failover of the messages of a lost node.
package routing

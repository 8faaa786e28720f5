// Package queue delivers durable messages from the streams of package msgstore to a node's handlers.
//
// Delivery is at least once: a stored message is handled or becomes a dead letter, whichever process, server or
// connection fails.
//
//  1. A node pulls as many messages as it has free handler slots, and extends their ack deadlines periodically. A job
//     frees its slot before its outcome is stored: see freeSlots in runqueue.go. In a backlog of short handlers, the node
//     also prefetches.
//  2. If the handler succeeds, the node acknowledges the message. An ack removes nothing from the stream, so the nodes
//     also purge acknowledged messages, about once a second, or less often if many kinds are busy.
//  3. If the handler fails, the node schedules a retry: it stores a delayed copy in the stream LATER and then
//     acknowledges the original. When the copy is due, a node forwards it to the original destination. After the last
//     attempt, the copy goes to the stream DEAD instead.
//  4. When a node is unresponsive or dead, another node releases its messages: it asks every node to claim
//     the messages that it holds, and has the others redelivered after 300 ms. A release with 1.5 seconds follows a leader
//     election in NATS, a reconnect and a departure.
//
// Each consumer has one event loop, the puller. Its decisions belong to small types, each of which owns its state and can be
// read, changed and tested alone:
//
//   - How many messages does a node ask for? window.go. When does it prefetch? prefetch.go, and how much: speed.go.
//   - What does it do while idle, and how do the shares stay even? pace.go. Why do few of many nodes pull for a trickle? turns.go.
//   - How does a kind with a shared limit pull only what it can start? pooled.go.
//   - What if a pull request is lost or refused? health.go.
//   - Which messages are in flight, and which of them does a release spare? inflight.go.
//   - When are ack deadlines extended? deadlines.go. What if an election drops an ack? acklog.go.
//   - When does a message start? runqueue.go. How are the records of many jobs read together? records.go.
//   - Why does a slow kind not block a mailbox? overflow.go.
//   - When are acknowledged messages purged? purgetimer.go. What if a long handler holds up the purge? standby.go.
//   - When is a release requested, and when is it made? releaseplan.go. Its naks then wait for claims.go.
//   - When does the loop wake, and when does it skip its ticks? clock.go.
//
// The loop in puller.go connects those types to NATS. puller_pull.go sends the pull requests, puller_deliver.go takes a message
// to its worker, and puller_ack.go sends what follows. puller_overflow.go and puller_standby.go make the requests of those two.
//
// The rest of the package:
//
//   - How is a handler started, and what happens when it returns? handle.go. For other engines: sink.go.
//   - How does a message get its slot, and its permit under a cluster-wide limit? admit.go.
//   - Where is a retry scheduled? scheduleRetry in retry.go. Whether to retry, and with what backoff, is decided by
//     [handler.Runner.NextStep].
//   - How does a message become a dead letter, and what if its hook fails? deadletter.go.
//   - How does a due retry, delayed message or tick reach its destination? forward.go. What if the server does not
//     fire it, or is full? watchdog.go. What if the destination is full? blocked.go.
//   - When does a prefetched message move to another node? handover.go.
//   - Which ClusterLimit applies to a work queue? limit.go.
//   - What happens to a message that may crash its node? suspect.go.
//   - How does a node learn of a cluster-wide pause? pause.go. How does an operator reach its messages? held.go.
//   - How does graceful shutdown work? leave.go. How are its acks confirmed? confirm.go.
//   - Which JetStream consumers exist, and what if one is lost? consumer.go.
//   - When does an absent node lose its consumers? abandoned.go, and evict.go at the limit. Why is that safe? deletion.go.
//   - How does a node learn that it has missed broadcasts? missed.go, and checkpoint.go across restarts.
//   - What happens to the consumers of a node that no longer wants mail? nomail.go.
//   - What does a purge send? purge.go.
//   - How do the messages of a dead node fail over? release.go and claims.go for those in flight, transfer.go for its mailbox,
//     and expire.go for kinds that no node handles. Package recovery decides when.
//   - How does a message that was sent before its kind had a handler reach its node? early.go.
package queue

// Package queue delivers durable messages from the streams of package msgstore to a node's handlers.
//
// Delivery is at least once: a stored message is handled or becomes a dead letter, whichever process, server or
// connection fails.
//
//  1. A node pulls as many messages as it has free handler slots, and extends their ack deadlines every 3 seconds. A job
//     frees its slot before its outcome is stored: see freeSlots in workers.go. In a backlog of short handlers, the node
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
// Where to look:
//
//   - Where is a retry scheduled? scheduleRetry in retry.go. Whether to retry, and with what backoff, is decided by
//     [handler.Runner.NextStep].
//   - How does a message become a dead letter, and what if its hook fails? deadletter.go.
//   - How does a due retry, delayed message or tick reach its destination? forward.go. What if the server does not
//     fire it, or is full? watchdog.go. What if the destination is full? blocked.go.
//   - When does a node pull, acknowledge and extend deadlines? puller.go, inflight.go and extend.go.
//     What if an election drops an ack? recentacks.go. Why does a release spare running messages? claims.go.
//     How many messages does it request? window.go. What does it do while idle, and how do the shares stay even? watch.go.
//     When does it skip its ticks? sleep.go. Why do only a few of many nodes pull for a trickle? turns.go.
//   - Why does a slow kind not block a mailbox? overflow.go. How does a node notice missed broadcasts? missed.go.
//   - When does it prefetch? prefetch.go and speed.go. Where do those messages wait? workers.go.
//   - When does a prefetched message move to another node? handover.go.
//   - How does a kind with a shared limit pull only what it can start? pooled.go.
//   - How are the records of many jobs read together? records.go.
//   - How is a handler started, and what happens when it returns? handle.go. For other engines: sink.go.
//   - Which ClusterLimit applies to a work queue? limit.go.
//   - What happens to a message that may crash its node? suspect.go.
//   - What if a handler runs for more than a minute? standby.go.
//   - How does a node learn of a cluster-wide pause? pause.go. How does an operator reach its messages? held.go.
//   - How does graceful shutdown work? leave.go. How are its acks confirmed? confirm.go.
//   - Which JetStream consumers exist? consumer.go. What if one is lost? repair.go. What if it refuses a pull? refusal.go.
//   - When does an absent node lose its consumers? abandoned.go, and evict.go at the limit. Why is that safe? deletion.go.
//   - How does a node learn that it has missed broadcasts? missed.go, and checkpoint.go across restarts.
//   - What happens to the consumers of a node that no longer wants mail? nomail.go.
//   - How are acknowledged messages purged? purge.go. When? purgetimer.go.
//   - How do the messages of a dead node fail over? release.go for those in flight, transfer.go for its mailbox, and
//     expire.go for kinds that no node handles. Package recovery decides when.
//   - How does a message that was sent before its kind had a handler reach its node? early.go.
package queue

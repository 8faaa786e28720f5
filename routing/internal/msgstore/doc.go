// Package msgstore writes durable messages to a cluster's JetStream streams and parses what it reads from them.
// Packages queue, keys and groups deliver the messages to handlers.
//
// A message is addressed to any node that handles its kind (stream WORK, or LANES with flow control), to one node
// (MAIL) or to a key (KEYS). Once Send returns nil, such a message stays in its stream until it has been handled.
// Broadcasts (FANOUT), events (EVENTS) and the messages of topics (TOPICS) have a limited retention. A node that cannot
// finish a message stores a copy elsewhere: in LATER for a retry, at another target, or in DEAD as a dead letter. The
// server deduplicates that copy by its ID, so the original can be acknowledged afterwards without risking a loss or a
// duplicate.
//
// Where to look:
//
//   - How is a message sent, and what does each error mean? send.go and batch.go.
//   - What keeps space free for retries and checkpoints? admission.go.
//   - How is a delayed message or a retry stored, and whose clock counts? later.go. Package queue decides when to
//     retry, in its retry.go.
//   - How is one replaced or removed while the server may be firing it? firing.go, with barrier.go and replace.go.
//   - What keeps a repeated row of an outbox from replacing or reviving one? repeat.go and receipt.go.
//   - How are recurring schedules stored? schedule.go. What keeps their ticks from filling LATER? retention.go.
//   - What restarts delayed messages and schedules after NATS was out of storage? watchdog.go, with dueindex.go and
//     ticks.go. It does the same for the timers of jobs.
//   - Which streams exist, and with which settings? streams.go. Package internal/wire names their subjects and headers.
//   - How is a stored message parsed and copied? entry.go, and key.go for keyed messages.
//   - Which mailboxes and work queues hold messages? contents.go.
//   - How are events stored? event.go. Package eventspace decides what happens when their stream is full.
//   - When are broadcasts purged? broadcast.go. Which handled messages does a purge spare? sparing.go.
//   - What does a dead letter contain, and how is it replayed? deadletter.go.
package msgstore

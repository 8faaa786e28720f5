// Package handler runs a node's handlers for calls, durable messages and at-most-once messages. It applies concurrency
// limits and timeouts, recovers panics, and holds the retry policy. It knows nothing about NATS subjects or streams.
//
// Where to look:
//
//   - Is a failed message retried, and with what backoff? [Runner.NextStep] in next.go decides, but schedules nothing.
//     jitter.go spreads the backoffs.
//     Package queue schedules the retry in its retry.go, and package delivery does so for lanes. Keyed messages and
//     events wait out their backoff in their dispatcher.
//   - How many handlers of a kind run concurrently, and what does Pause stop? slots.go.
//   - What does a job tell its runner, and when does it free its slot early? context.go.
//   - Which messages do the cluster-wide limits not cover? limits.go.
//   - How do several kinds share one limit? pool.go. Which of them gets the next slot? share.go.
//   - In which order do waiting messages get a handler slot? turn.go.
//   - How is a handler invoked? runner.go, with its deadline in timeout.go and its goroutine in stack.go.
package handler

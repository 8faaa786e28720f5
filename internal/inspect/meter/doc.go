// Package meter keeps a node's statistics for one kind of message. It does no I/O and starts no goroutines.
//
//   - meter.go counts handler runs, failures and pending retries.
//   - failures.go tells a streak of failures from ordinary retries.
//   - runs.go lists the running handlers, and describes the recent ones.
//   - past.go keeps the last 15 minutes as a time series.
//   - histogram.go records handler durations in a form that can be summed across nodes.
package meter

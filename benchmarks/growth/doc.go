// Package growth is the benchmark suite "growth". It runs each operation of the public API at input sizes N and 10 N,
// and reports how much CPU time, NATS traffic and peak memory grow. Linear cost gives a ratio of 10 and quadratic cost
// a ratio of 100. The target is 15 at most, unless an operation has a bound of its own. Some operations run
// at N and 100 N, with a target of 150. Each row ends with the rate at the large size, which no target checks.
//
//	go -C benchmarks run . -suite growth -check
//	go -C benchmarks run . -suite growth -scale 0.1 -cases state_all,dead_page
//	go -C benchmarks run . -suite growth -servers 3 -synced -rounds 5 -cases job_cancel_all
//
// # Method
//
// A trial is one operation at one size. It gets new nats-server processes with file storage, and a new client process
// that holds all nodes, each with its own connection. The setup is not measured, and a trial fails unless the operation
// produces the right result.
//
// CPU time and memory are reported separately for the client and the server, so that linear cost on one side cannot
// hide quadratic cost on the other. Memory is the peak above the level at the end of the setup. Traffic is the number
// of messages, and their payload and header bytes, in both directions on all connections. The measurement ends with the
// operation, so it excludes cleanup that happens later in the background. The CPU time of the client includes that of
// the catga command, but its memory and traffic are not measured.
//
// Each figure has a noise floor. If the value at size N is below it, the ratio is relative to the floor and is marked.
// Such a ratio is a lower bound, which is common when -scale reduces the sizes.
//
// # Source files
//
//   - suite.go runs the trials and computes the ratios.
//   - trial.go is the client process, and workload.go has the messages and checks that operations share.
//   - queues.go, calls.go, keys.go, lanes.go, events.go, queued.go, deadletters.go, topics.go, state.go, jobs.go,
//     locks.go, cluster.go, presence.go and oversized.go define the operations. bulk.go has those on many jobs or dead
//     letters, and refusals.go those that meet a full stream, a used ID or a limit. command.go runs the catga command.
package growth

// Package lanes is the benchmark suite for flow control: fairness, the accuracy of rates and concurrency limits, the
// pause after a dispatcher crashes with a large backlog, and the throughput of lanes beside that of keys.
//
//	go -C benchmarks run . -suite lanes -servers 3 -backlog 500000
//
// Each case starts its own servers and three workers as child processes.
package lanes

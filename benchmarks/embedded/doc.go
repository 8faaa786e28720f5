// Package embedded is the benchmark suite "embedded". It measures the embedded NATS server, standalone and as a cluster
// of three processes: startup time, write latency, and how long writes stall when a server shuts down or is killed. It
// also measures the cost of a short election timeout, in spurious elections and idle CPU, beside the default timeout.
//
// The cases with slow syncs and network delay run only on Linux, and the former needs strace.
package embedded

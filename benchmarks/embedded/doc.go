// Package embedded is the benchmark suite "embedded". It measures the embedded NATS server, standalone and as a cluster
// of three processes: startup time, write latency, and how long writes stall when a server shuts down or is killed. It
// has no baseline.
package embedded

// Package workflows is the benchmark suite "workflows". It measures jobs that wait: the latency of a signal, what
// sleeping jobs cost a node, and how the cost of steps and children grows with their number.
package workflows

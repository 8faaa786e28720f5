// Package workflows is the benchmark suite "workflows". It measures jobs that wait: the latency of a signal, what
// sleeping jobs cost a node, and how the cost of steps and children grows with their number. It also compares the
// throughput and the signal latency of one workflow with DBOS and Temporal, whose clients are in the module "peers".
package workflows

// Package workflows is the benchmark suite "workflows". It compares the throughput and the signal latency of one workflow
// with DBOS and Temporal, whose clients are in the module "peers".
package workflows

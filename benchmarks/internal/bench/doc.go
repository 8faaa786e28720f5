// Package bench is the framework that all suites share. It aggregates and prints results, checks targets, and runs this
// program in child processes with other roles, such as a NATS server or a cluster member.
package bench

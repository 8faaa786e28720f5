// Package story runs one service through a week, with real processes, real time and the public API. With -artifacts, the
// tests keep the events of all processes.
//
//	testdata/service     the service
//	fleet_test.go        its processes
//	setups_test.go       the ways in which it gets its NATS servers
//	credentials_test.go  their certificates and JWTs
//	journal_test.go      the record of everything that has happened
//
// # The ordinary week
//
// With default settings, nothing may happen. Each setup takes up to three minutes:
//
//	go test -tags long ./integration_test/story -v -run TestOrdinaryWeek/embedded
//
//	story_test.go      the steps
//	traffic_test.go    the requests of the users
//	monitor_test.go    what Prometheus and the monitoring ports of NATS show
//	incidents_test.go  the events that count as incidents
//	week_test.go       the checks
//
// # The comparison
//
// The service runs through another week twice, and everything that it observes is compared: results, errors, callbacks,
// hooks, warnings, findings and counters. One week stays on the previous release. The other updates to the working tree,
// and rolls back at its end. Both do the same work, and wait for its results after each change to the cluster, so most
// counts must be equal. A difference fails the test unless a table explains it, and -v lists each with its reason:
//
//	go test -tags long ./integration_test/story -v -run TestComparedWeeks/stock
//
//	comparison_test.go  the steps
//	rounds_test.go      the work, and the replacement of copies during it
//	changes_test.go     the intended differences from the previous release
//	races_test.go       the observations that depend on timing
//	compare_test.go     how those two tables apply, which unexplained_test.go checks
//
// # What a user notices later
//
// With -long, a second program is compared on both builds in what a week does not show:
//
//	testdata/longterm   the program, which longterm_test.go runs
//	capacity_test.go    how much fits before ErrFull on servers of 2, 8 and 20 GB, which takes 5 GB of disk space
//	cost_linux_test.go  the stored bytes and the server's CPU time per operation
//	exposure_test.go    the customer data that each permission of the dashboard reveals
package story

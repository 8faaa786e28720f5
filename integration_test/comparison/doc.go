// Package comparison runs one service through the same week twice, and compares everything that the service observes:
// results, errors, callbacks, hooks, warnings, findings and counters. One week stays on the previous release. The other
// updates to the working tree, and rolls back at its end. A difference fails the test unless a table explains it.
//
//	go test -tags long ./integration_test/comparison -v -run TestWeek/stock
//
// With -v, the test lists each difference and its reason. With -artifacts, it keeps all events of both weeks.
//
// Both weeks do the same work, and wait for its results after each change to the cluster, so most counts must be equal.
//
//	week_test.go      the steps of the week
//	changes_test.go   the intended differences from the previous release
//	races_test.go     the observations that depend on timing
//	compare_test.go   how those two tables apply, which unexplained_test.go checks
//	journal_test.go   the record of a week
//	fleet_test.go     the processes
//	work_test.go      their operations
//	setups_test.go    their NATS servers
//	testdata/service  the service
package comparison

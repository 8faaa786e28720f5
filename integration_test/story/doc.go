// Package story runs an ordinary service through an ordinary week, and checks that nothing happens. It uses real
// processes, real time, default settings and the public API. Each setup takes up to three minutes:
//
//	go test -tags long ./integration_test/story -v -run TestOrdinaryWeek/embedded
//
// Begin with story_test.go. With -artifacts, the test keeps the logs of all processes.
//
//	service_test.go      the service
//	setups_test.go       the three ways in which it gets its NATS servers
//	credentials_test.go  their certificates and JWTs
//	fleet_test.go        its processes, and the traffic that they receive
//	monitor_test.go      what Prometheus and the monitoring ports of NATS show
//	journal_test.go      the record of everything that has happened
//	week_test.go         the checks
package story

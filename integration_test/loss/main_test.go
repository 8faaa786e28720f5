//go:build long

// Package loss_test runs workloads on real processes that are killed, paused and restarted, and on NATS servers that are
// also partitioned. It then compares what the handlers have done with what the callers were told.
//
//	go test -tags long ./integration_test/loss           # a few seconds of each test, on one server
//	go test -tags long ./integration_test/loss -long     # 30 s of each on three servers, beside the previous release
//	go test -tags long ./integration_test/loss -seed 42  # the same faults again
//	go test -tags long ./integration_test/loss -v -timeout 0 -run Jobs -for 5m -servers 3
//	go test -tags long ./integration_test/loss -v -timeout 0 -run NothingIsLost -keyed -messages 1000000 -rate 3000
//
// world_test.go starts the servers and the processes, node_test.go is their program, and faults_test.go breaks them.
// members_test.go checks Watch and View in every run. The other files are the workloads.
//
// The servers sync their files as nats-server does by default. A killed process loses nothing that it has written; only a
// power cut would.
package loss_test

import (
	"flag"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	servers = flag.Int("servers", 1, "the number of NATS servers, 1 or 3")
	evict   = flag.Bool("evict", false, "whether a live process must be declared dead before the random faults begin")
	logs    = flag.String("logs", "", "a directory for the logs of the nodes, and for the journals of a failed test")

	messages = flag.Int("messages", 2000, "how many messages TestNothingIsLost sends")
	rate     = flag.Int("rate", 1000, "how many messages it sends per second")
	keyed    = flag.Bool("keyed", false, "whether all its messages have keys")

	duration = flag.Duration("for", 5*time.Second, "how long the other tests inject faults")
	release  = flag.Bool("release", false, "whether they add workers of the previous release")
)

func TestMain(m *testing.M) {
	natstest.AsRole(runNode)
	natstest.Long(map[string]string{"messages": "30000", "for": "30s", "servers": "3", "release": "true", "evict": "true"})
	natstest.Main(m)
}

func TestJobsAndWorkflowsSurviveFaults(t *testing.T) {
	w := newWorld(t, "jobs", "workflows")
	w.addReleasedStepWorker()
	w.runWorkloads(startJobs, startWorkflows)
	checkSteps(w)
}

func TestEventsTopicsAndLanesSurviveFaults(t *testing.T) {
	w := newWorld(t, "events", "lanes")
	createForeignStream(w)
	w.addReleasedLaneWorkers() // They have no subscription, but forward delayed events and take part in failover.
	w.runWorkloads(startEvents, startTopics, startLanes)
}

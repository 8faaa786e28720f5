//go:build long

// Package workflows_test races signals against the jobs that wait for them, while workers and NATS servers are killed
// and suspended at random.
//
//	go test -tags long ./integration_test/workflows                  # for 5 s
//	go test -tags long ./integration_test/workflows -long            # for 30 s, beside a node of the previous release
//	go test -tags long ./integration_test/workflows -v -for 5m -release -timeout 0
package workflows_test

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	duration = flag.Duration("for", 5*time.Second, "how long jobs are started and processes fail")
	servers  = flag.Int("servers", 3, "the number of NATS servers, 1 or 3")
	rate     = flag.Int("rate", 30, "jobs to start per second")
	release  = flag.Bool("release", false, "add a worker of the previous release, which runs children and jobs with many steps")
)

func TestMain(m *testing.M) {
	natstest.AsProgram(func() { runWorker(os.Args[1], os.Args[2], os.Args[3]) })
	natstest.Long(map[string]string{"for": "30s", "release": "true"})
	natstest.Main(m)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

//go:build long

// Package jobs_test starts, cancels and awaits jobs while their workers and the NATS servers are killed and suspended, at
// random. Then it compares what users were told with what the workers have done.
//
//	go test -tags long ./integration_test/jobs                      # for 5 s, with one NATS server
//	go test -tags long ./integration_test/jobs -long                # for 20 s, with three
//	go test -tags long ./integration_test/jobs -v -for 5m -servers 3 -timeout 0
package jobs_test

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	lasts   = flag.Duration("for", 5*time.Second, "how long processes fail")
	servers = flag.Int("servers", 1, "how many NATS servers there are, 1 or 3")
)

func TestMain(m *testing.M) {
	if spec := os.Getenv(workerEnv); spec != "" {
		os.Exit(workerMain(spec)) // this process is a worker of a test
	}
	natstest.Long(map[string]string{"for": "20s", "servers": "3"})
	natstest.Main(m)
}

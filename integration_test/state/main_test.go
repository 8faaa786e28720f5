// Package state_test uses package state as services do, also while NATS servers and processes fail at random.
//
//	go test ./integration_test/state -run .     # without the random faults and the other slow tests
//	go test ./integration_test/state -long      # everything, with 30 s of random faults
//	go test ./integration_test/state -long -run Random -for 5m -timeout 10m
package state_test

import (
	"flag"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var lasts = flag.Duration("for", 5*time.Second, "how long servers and processes fail")

func TestMain(m *testing.M) {
	natstest.AsRole(work)
	natstest.Long(map[string]string{"for": "30s"})
	natstest.Main(m)
}

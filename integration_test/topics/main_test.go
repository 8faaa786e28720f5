//go:build long

// Package topics_test follows topics while NATS servers are killed and suspended, at random.
//
//	go test -tags long ./integration_test/topics -for 5s
//	go test -tags long ./integration_test/topics -long      # for 30 s
//	go test -tags long ./integration_test/topics -for 10m
package topics_test

import (
	"flag"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var lasts = flag.Duration("for", 5*time.Second, "how long NATS servers fail")

func TestMain(m *testing.M) {
	natstest.Long(map[string]string{"for": "30s"})
	natstest.Main(m)
}

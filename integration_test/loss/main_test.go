//go:build long

// Package loss_test sends durable messages to all kinds of targets from and to
// real processes that are killed, stopped and restarted, on NATS servers that
// are killed, restarted and partitioned, and then holds what became of every message against
// what its sender was told.
//
//	go test -tags long ./integration_test/loss -messages 2000                               # a few seconds
//	go test -tags long ./integration_test/loss -v -timeout 0 -messages 100000 -servers 3    # many, on three servers
//	go test -tags long ./integration_test/loss -keyed -messages 1000000 -rate 3000 -timeout 0       # all with keys
//	go test -tags long ./integration_test/loss -seed 42                                     # the same faults again
//
// The servers sync their files as nats-server does by default: a process that
// is killed loses nothing that it has written, only a power cut would.
package loss_test

import (
	"flag"
	"os"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	messages = flag.Int("messages", 2000, "how many are sent")
	servers  = flag.Int("servers", 1, "how many NATS servers there are, 1 or 3")
	rate     = flag.Int("rate", 1000, "how many are sent in a second")
	keyed    = flag.Bool("keyed", false, "all messages have keys")
	logs     = flag.String("logs", "", "a folder for the logs of the nodes")
)

func TestMain(m *testing.M) {
	if spec := os.Getenv(nodeEnv); spec != "" {
		os.Exit(nodeMain(spec)) // this process is a node of a test
	}
	natstest.Long(map[string]string{"messages": "30000", "servers": "3"})
	natstest.Main(m)
}

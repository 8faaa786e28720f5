//go:build long

// Package soak_test lets a cluster of real processes run while processes,
// connections and NATS servers fail at random, and then holds what every node
// has seen against what was done to it.
//
//	go test -tags long ./integration_test/soak -soak 5s                           # some seconds
//	go test -tags long ./integration_test/soak -timeout 0 -soak 1h -servers 3     # an hour on three servers
//	go test -tags long ./integration_test/soak -run Soak -seed 42                 # the same faults again
//
// The script of the faults is a function of the seed. The checker is tested by
// histories that it must complain about.
package soak_test

import (
	"flag"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	length     = flag.Duration("soak", 5*time.Second, "for how long there are faults")
	logs       = flag.String("logs", "", "a folder for the logs of the nodes")
	rounds     = flag.Int("rounds", 1, "how often a server fails beside the soak; of three servers, the leader of the registry fails in every other round")
	members    = flag.Int("members", 8, "of the rounds")
	numServers = flag.Int("servers", 1, "how many NATS servers there are, 1 or 3")
	numNodes   = flag.Int("nodes", 6, "how many nodes there are")
)

func TestMain(m *testing.M) {
	natstest.AsRole(runNode)
	_ = flag.Set("test.parallel", "4") // they wait most of the time
	natstest.Long(map[string]string{"soak": "1m", "servers": "3", "rounds": "2"})
	natstest.Main(m)
}

//go:build long

// Package faults_test breaks clusters in ways that once broke a promise. Each
// test begins with its story.
//
//	go test -tags long ./integration_test/faults -long        # faults that strike by chance, several times
//	go test -tags long ./integration_test/faults -rounds 1    # each once
package faults_test

import (
	"flag"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

var rounds = flag.Int("rounds", 1, "how often a fault is repeated that does not strike each time")

func TestMain(m *testing.M) {
	natstest.AsRole(runNode)
	_ = flag.Set("test.parallel", "12") // they wait most of the time
	natstest.Long(map[string]string{"rounds": "3"})
	natstest.Main(m)
}

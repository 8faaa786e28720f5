//go:build long

// Package machines_test runs clusters whose NATS servers are embedded in
// processes of their own, as on three machines, and kills and replaces them
// under load.
//
//	go test -tags long ./integration_test/machines -kills 1                              # one kill, one server replaced
//	go test -tags long ./integration_test/machines -v -timeout 0 -kills 100 -moves 3     # many, and all three
//	go test -tags long ./integration_test/machines -run Lost -seed 42                    # the same kills again
package machines_test

import (
	"flag"
	"os"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

var (
	kills = flag.Int("kills", 1, "how often one of three servers is killed")
	moves = flag.Int("moves", 1, "how many of the three servers are replaced, 1 to 3")
)

func TestMain(m *testing.M) {
	if spec := os.Getenv(machineEnv); spec != "" {
		os.Exit(machineMain(spec)) // this process is a server of a test
	}
	if spec := os.Getenv(shopEnv); spec != "" {
		os.Exit(shopMain(spec))
	}
	_ = flag.Set("test.parallel", "3") // they wait most of the time
	natstest.Long(map[string]string{"kills": "5", "moves": "3"})
	natstest.Main(m)
}

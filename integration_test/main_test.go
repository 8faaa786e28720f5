// Package integration_test shows the promises of docs/guarantees.md over the
// public API, with whole programs: several processes, real connections, faults.
// docs/guarantees.tests says which test shows which promise.
//
// The quick tier skips the scenarios. They can run on several grounds:
//
//	go test ./integration_test -run .             # NATS servers in memory
//	go test ./integration_test -ground server     # one nats-server process with files
//	go test ./integration_test -ground cluster    # three of them with three replicas
//	go test ./integration_test -long              # the same, and also the slow tests
//
// Most suites in the subdirectories need the build tag long. Their package comments have the commands.
package integration_test

import (
	"flag"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsRole(runNode)
	_ = flag.Set("test.parallel", "12") // scenarios wait most of the time; the command line wins
	natstest.Long(map[string]string{"ground": "cluster", "rolling": "3"})
	natstest.Main(m, suite.end)
}

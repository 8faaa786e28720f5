package sql_test

import (
	"flag"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsRole(work)
	_ = flag.Set("test.parallel", "4") // a test waits for its databases most of the time; the command line wins
	natstest.Long(map[string]string{"faults": "5m", "servers": "3"})
	natstest.Main(m, endServers)
}

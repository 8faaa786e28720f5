//go:build hosts && linux

package hosts

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsRole(hold)
	natstest.AsRole(runMachine)
	natstest.AsRole(runLoadedCopy)
	natstest.Long(nil) // so that it can be tested with the others
	natstest.Main(m)
}

//go:build long

package disks

import (
	"os"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// The leader of a cluster places new streams on a crashed server for minutes, each with a chance of one in three.
func TestStartNeedsOnlyAQuorumAfterAPeerHasCrashed(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	all := newMachines(t, 3)
	start(all...)
	for round := range *rounds {
		restarting, crashing := all[round%3], all[(round+1)%3]
		restarting.stop(os.Interrupt)
		crashing.stop(os.Kill)
		start(restarting)
		start(crashing)
	}
}

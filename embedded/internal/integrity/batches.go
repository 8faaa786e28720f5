package integrity

import (
	"fmt"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

func (s *Store) logCompletedBatches(copies ...*filestore.Copy) {
	for _, c := range copies {
		if c.RedoneWrites > 0 {
			s.spec.Loud.Warn("completed a batch of writes that was interrupted by a crash", "copy", c.Title(), "writes", c.RedoneWrites)
		}
	}
}

// prepareStagedBatches makes sure that nats-server can complete the atomic batches that a crash or a full disk has
// interrupted. It gets only one attempt, and a failure would leave half a transaction.
func (s *Store) prepareStagedBatches(spec instance.Spec) error {
	if staged := s.files.MeasureStagedTransactions(); staged > 0 {
		needed := staged + probeSize // The recovery of the other streams writes too.
		if err := s.probeDisk(needed); err != nil {
			return fmt.Errorf("completing an interrupted transaction needs %d MiB of free space: %w", needed>>20+1, err)
		}
	}

	if spec.Options.JetStreamOldKey == "" {
		return nil
	}
	return s.files.RemoveBatchConfigKeys()
}

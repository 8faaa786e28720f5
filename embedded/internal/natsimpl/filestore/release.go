package filestore

import (
	"errors"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// Release hands a checked store over to a server, which makes the ledger obsolete. It first makes up for what the recovery of
// nats-server would get wrong. None of those changes loses a message, so a crash can come between any two.
func (s *Store) Release(r *Report) error {
	defer s.dropBuffers()
	if r.IsSealed { // A change would otherwise look like damage. Marks stay valid, and a crash must not lose them yet.
		if err := durable.Remove(s.resolve(ledgerFile)); err != nil {
			return err
		}
	}
	for _, c := range r.Copies {
		if err := s.streamDir(c.Name).prepareRecovery(c, r.IsSealed); err != nil {
			return err
		}
	}
	return durable.Remove(s.resolve(ledgerFile))
}

func (d blockDir) prepareRecovery(c *Copy, isSealed bool) error {
	// This comes first, because the tombstones below would make the lost values look deleted.
	if err := d.completeBatch(c); err != nil {
		return err
	}

	var errs []error
	// nats-server 2.15.3 forgets that a recovered block is compressed, and destroys it when it truncates it for the replay.
	if c.truncatedBlock > 0 {
		errs = append(errs, d.decompressBlock(c.truncatedBlock))
	}
	if c.burial.limit > 0 {
		errs = append(errs, d.buryOverwritten(d.readIndex(), c.burial))
	}
	if isSealed {
		return errors.Join(errs...)
	}
	// With an index that is ahead of the blocks, nats-server would take the rest for deleted instead of fetching it.
	if c.Unfetched.Last > 0 {
		errs = append(errs, durable.Remove(d.resolve(d.indexFile())))
	}
	// The truncation for an earlier replay has dropped the tombstones of expired messages, which therefore return, and so does an
	// overwritten message without a proof. Without its cache, nats-server finds their times in the blocks, and expires them.
	if c.IsReplicated() || c.burial.limit > 0 {
		errs = append(errs, durable.Remove(d.resolve(d.dir+"/msgs/"+expiryName)))
	}
	// Sequence numbers are fencing tokens, and consumers would skip those that repeat.
	if c.lacksLastSeq {
		errs = append(errs, d.advanceTo(c.lastSeq))
	}
	return errors.Join(errs...)
}

func (d blockDir) decompressBlock(index int) error {
	b, err := d.loadBlock(index)
	if err != nil {
		return err
	}
	return durable.WriteFile(d.resolve(d.blockFile(index)), b.encode(b.records))
}

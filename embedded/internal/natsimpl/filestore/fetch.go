package filestore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// nats-server fetches the messages of a Raft snapshot only from a leader. This file copies them from the blocks of a replica
// that does not lead, so that the stream can elect one.

// Excerpt is the part of one block that another replica has asked for.
type Excerpt struct {
	Block   int    // 0 if there is no further block
	Records []byte // without encryption or compression, and with the checksums of that block
}

// ReadExcerpt returns the messages within seqs from the first block after the given one. They can include deleted messages.
// The server may be running, so a block that it is changing causes an error.
func (s *Store) ReadExcerpt(stream string, after int, seqs Range) (Excerpt, error) {
	defer s.dropBuffers()
	if !s.knowsFormat() {
		return Excerpt{}, errors.New(natsimpl.DescribeMismatch())
	}

	d := s.streamDir(stream)
	blocks := d.listBlocks()
	if len(blocks) == 0 {
		return Excerpt{}, cmp.Or(s.accessErr, fmt.Errorf("stream %q has no blocks", stream))
	}
	at := slices.IndexFunc(blocks, func(index int) bool { return index > after })
	if at < 0 {
		return Excerpt{}, nil
	}

	b, err := d.loadBlock(blocks[at])
	if err != nil {
		return Excerpt{}, err
	}
	e := Excerpt{Block: blocks[at]}
	for rest := b.records; len(rest) > 0; {
		r, ok := b.parseRecord(rest)
		if !ok {
			return Excerpt{}, fmt.Errorf("%s has a corrupt or incomplete record", d.blockFile(e.Block))
		}
		isMessage := !r.isTombstone && len(r.subject) > 0
		if isMessage && seqs.contains(r.seq) {
			e.Records = append(e.Records, rest[:r.size]...)
		}
		rest = rest[r.size:]
	}
	return e, nil
}

// AppendExcerpt adds those unfetched messages of a released copy that its Raft snapshot lists as present. The excerpts must
// come in the order of their blocks. Each is written atomically, so a crash leaves a copy that merely lacks fewer messages.
func (s *Store) AppendExcerpt(c *Copy, e Excerpt) error {
	d := s.streamDir(c.Name)
	source := d.blockHasher(e.Block)
	remaining := c.Unfetched
	type message struct {
		record
		raw []byte
	}
	var kept []message
	for rest := e.Records; len(rest) > 0; {
		r, ok := source.parseRecord(rest)
		if !ok {
			return errors.New("a copied message has a wrong checksum")
		}
		// A deleted message must not return even briefly, because nats-server would count it against the limits of the stream.
		if remaining.contains(r.seq) && c.isInSnapshot(r.seq) {
			kept = append(kept, message{r, rest})
			remaining.First = r.seq + 1
		}
		rest = rest[r.size:]
	}
	if len(kept) == 0 {
		return nil
	}

	err := d.appendBlock(func(h hasher) (records []byte) {
		for _, m := range kept {
			records = h.appendRecord(records, m.raw, m.record)
		}
		return records
	})
	if err != nil {
		return err
	}

	c.dropUnfetchedGaps()
	c.Unfetched = remaining
	return nil
}

// SkipUnfetched marks the messages that a released copy still lacks as deleted. If isInDoubt, they become a gap, which its other
// replicas must confirm.
func (s *Store) SkipUnfetched(c *Copy, isInDoubt bool) error {
	defer s.dropBuffers()
	c.dropUnfetchedGaps()
	if c.Unfetched.First <= c.Unfetched.Last {
		if err := s.streamDir(c.Name).advanceTo(c.Unfetched.Last); err != nil {
			return err
		}
		if isInDoubt {
			c.Gaps = append(c.Gaps, c.Unfetched)
		}
	}
	c.Unfetched = Range{}
	return nil
}

func (c *Copy) dropUnfetchedGaps() {
	for n := range c.Gaps {
		c.Gaps[n].Last = min(c.Gaps[n].Last, c.Unfetched.First-1)
	}
	c.Gaps = slices.DeleteFunc(c.Gaps, func(gap Range) bool { return gap.First > gap.Last })
}

func (r Range) contains(seq uint64) bool { return r.First <= seq && seq <= r.Last }

// isInSnapshot reports whether a message had not been deleted at the time of the Raft snapshot.
func (c *Copy) isInSnapshot(seq uint64) bool {
	// The blocks of deleted messages are in ascending order, and do not overlap.
	at, _ := slices.BinarySearchFunc(c.deleted, seq, func(b server.DeleteBlock, seq uint64) int {
		_, last, _ := b.State()
		return cmp.Compare(last, seq)
	})
	if at == len(c.deleted) {
		return c.snapshot.contains(seq)
	}

	first, _, _ := c.deleted[at].State()
	isDeleted := first <= seq
	if set, isSparse := c.deleted[at].(interface{ Exists(uint64) bool }); isSparse {
		isDeleted = set.Exists(seq)
	}
	return c.snapshot.contains(seq) && !isDeleted
}

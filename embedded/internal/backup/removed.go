package backup

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
)

// NATS keeps no log of removals. A backup needs them nevertheless: a deleted key or a canceled reminder must not return
// when the message that has removed it is finished.

const (
	// maxListedGaps is how many missing sequences the server is asked to list. A stream with one old message, such as a
	// schedule, has a gap for each message that has passed through since.
	maxListedGaps = 50_000
	// The search divides a range into searchFanout parts, until it has at most leafSize messages or leafBytes.
	searchFanout        = 8
	leafSize, leafBytes = 256, 256 << 10
)

// dropReplaced drops the revisions of a bucket's keys that the entries from an index on have replaced.
func (c *streamCopy) dropReplaced(from int) {
	if c.listed.Config.MaxMsgsPerSubject != 1 || from == len(c.index) {
		return
	}
	latest := map[uint64]uint64{}
	for _, e := range c.index[from:] {
		latest[e.subjectHash] = e.seq
	}
	c.index = slices.DeleteFunc(c.index, func(e indexEntry) bool { return e.seq < latest[e.subjectHash] })
}

// dropRemoved drops the messages that were missing in state, and possibly later removals.
func (c *streamCopy) dropRemoved(ctx context.Context, state jetstream.StreamState) error {
	c.dropListed(state)
	switch {
	case state.NumDeleted == 0 || len(c.index) == 0:
		return nil
	case state.NumDeleted > maxListedGaps:
		return c.searchRemoved(ctx, state)
	}
	js, err := jetstream.New(c.nc)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*natsio.RequestTimeout)
	defer cancel()
	info, err := read.CurrentInfo(ctx, js, c.name, jetstream.WithDeletedDetails(true))
	if err == nil {
		c.dropListed(info.State)
	}
	return err
}

// dropListed drops the messages before the first one of state, and those that it lists as deleted.
func (c *streamCopy) dropListed(state jetstream.StreamState) {
	slices.Sort(state.Deleted)
	gaps := state.Deleted
	kept := c.index[:0]
	for _, e := range c.index {
		for len(gaps) > 0 && gaps[0] < e.seq {
			gaps = gaps[1:]
		}
		if e.seq >= state.FirstSeq && (len(gaps) == 0 || gaps[0] != e.seq) {
			kept = append(kept, e)
		}
	}
	c.index = kept
}

// searchRemoved finds removals by bisection: it descends into the ranges for which the server counts another number of
// messages than the copy has. The counts only guide it. A message is dropped when a read has passed over it.
func (c *streamCopy) searchRemoved(ctx context.Context, state jetstream.StreamState) error {
	average := state.Bytes/max(state.Msgs, 1) + 1
	s := removalSearch{nc: c.nc, stream: c.name, leaf: int(min(leafBytes/average+1, leafSize))}
	err := s.searchRange(ctx, c.index)
	c.index = slices.DeleteFunc(c.index, func(e indexEntry) bool { return e.seq == 0 })
	return err
}

// removalSearch zeroes the entries of removed messages. What it has found before an error stays valid.
type removalSearch struct {
	nc     *nats.Conn
	stream string
	leaf   int
}

func (s removalSearch) searchRange(ctx context.Context, entries []indexEntry) error {
	if len(entries) <= s.leaf {
		return s.compareRange(ctx, entries)
	}
	parts := slices.Collect(slices.Chunk(entries, (len(entries)+searchFanout-1)/searchFanout))
	var bounds []uint64
	for _, part := range parts {
		bounds = append(bounds, part[0].seq)
	}
	bounds = append(bounds, entries[len(entries)-1].seq+1)
	following := make([]int, len(bounds))
	err := flight.ForEach(len(bounds), len(bounds), func(i int) (err error) {
		following[i], _, err = read.Count(ctx, s.nc, s.stream, read.Query{Seq: bounds[i], NextBySubj: ">"})
		return err
	})
	if err != nil {
		return err
	}
	return flight.ForEach(2, len(parts), func(i int) error {
		switch left := following[i] - following[i+1]; {
		case left == len(parts[i]):
			return nil
		case left <= s.leaf:
			return s.compareRange(ctx, parts[i])
		}
		return s.searchRange(ctx, parts[i])
	})
}

// compareRange reads the messages that are left of entries.
func (s removalSearch) compareRange(ctx context.Context, entries []indexEntry) error {
	for len(entries) > 0 {
		q := read.Query{Seq: entries[0].seq, NextBySubj: ">", Batch: min(len(entries), s.leaf), MaxBytes: leafBytes}
		page, err := read.Page(ctx, s.nc, s.stream, q)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			clear(entries)
			return nil
		}
		for _, m := range page {
			for ; len(entries) > 0 && entries[0].seq <= m.Seq; entries = entries[1:] {
				if entries[0].seq < m.Seq {
					entries[0] = indexEntry{}
				}
			}
		}
	}
	return nil
}

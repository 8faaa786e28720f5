package groupstate

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// This file has the exceptions to the marks of a position: events that an operator has dropped, and replayed dead
// letters that a rewind has made redundant. It has no clock and does no I/O.

const (
	// MaxGaps is how many gaps a position can have. Each takes half the space of a mark in a checkpoint.
	MaxGaps = 4000
	// maxPasses is how many overlapping rewinds a position remembers. Forgetting one can only repeat a replayed event.
	maxPasses = 8
)

// Gap is a range of sequences in which a subscription has no unfinished events, because an operator has dropped them.
// They cannot be deleted, since other groups read the same stream.
type Gap struct {
	From    uint64 `json:"f"`
	Through uint64 `json:"t"`
	Events  int    `json:"n"` // how many were dropped
}

// Pass describes a rewind, which decides about the replayed dead letters that were in the stream at the time.
type Pass struct {
	Done   uint64 `json:"done"`   // all events up to this sequence had been handled before the rewind
	From   uint64 `json:"from"`   // the events from this sequence on are delivered again
	Last   uint64 `json:"last"`   // the end of the stream
	Newest int64  `json:"newest"` // the timestamp of Last, which tells it from an event that reuses the sequence
}

// Drop makes all events in the gaps finished. newest is the latest of their timestamps. Repeating a call changes nothing.
func (p *Position) Drop(gaps []Gap, newest int64) {
	p.Newest = max(p.Newest, newest)
	all := slices.SortedStableFunc(slices.Values(slices.Concat(p.Gaps, gaps)), func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(b.Through, a.Through))
	})
	p.Gaps = nil
	for _, g := range all {
		first, _ := p.Span()
		last := len(p.Gaps) - 1
		switch {
		case g.From <= first: // The oldest events need no gap.
			p.Skip(g.Through + 1)
		case last < 0 || g.From > p.Gaps[last].Through+1:
			p.Gaps = append(p.Gaps, g)
		case g.Through > p.Gaps[last].Through:
			p.Gaps[last].Through = g.Through
			p.Gaps[last].Events += g.Events
		}
	}
}

// reopenGaps makes the dropped events from seq on unfinished again.
func (p *Position) reopenGaps(seq uint64) {
	var kept []Gap
	for _, g := range p.Gaps {
		if g.From < seq {
			g.Through = min(g.Through, seq-1)
			kept = append(kept, g)
		}
	}
	p.Gaps = kept
}

// Repeat rewinds the position to seq on behalf of a user. b holds the current bounds of the stream.
func (p *Position) Repeat(seq uint64, b Bounds) {
	first, _ := p.Span()
	pass := Pass{Done: first - 1, From: seq, Last: b.Last, Newest: b.Newest}
	p.Passes = append(p.Passes[max(len(p.Passes)-maxPasses+1, 0):], pass)
	p.Start = min(p.Start, seq)
	p.Reopened = max(p.Reopened, first-1)
	p.Rewind(seq)
}

// Inherit gives p what its predecessor knows beyond the marks, as far as that concerns events that p has not passed.
func (p *Position) Inherit(predecessor *Position) {
	p.Start = predecessor.Start
	p.Reopened = predecessor.Reopened
	if len(predecessor.Gaps)+len(predecessor.Passes) == 0 {
		return
	}
	first, _ := p.Span()
	p.Gaps = slices.DeleteFunc(slices.Clone(predecessor.Gaps), func(g Gap) bool { return g.Through < first })
	p.Passes = slices.DeleteFunc(slices.Clone(predecessor.Passes), func(pass Pass) bool { return pass.Last < first })
}

// IsDropped reports whether an event is in one of the gaps.
func (p *Position) IsDropped(m *read.Message) bool {
	i, _ := slices.BinarySearchFunc(p.Gaps, m.Seq, func(g Gap, seq uint64) int { return cmp.Compare(g.Through, seq) })
	return i < len(p.Gaps) && p.Gaps[i].From <= m.Seq && m.Time.UnixNano() <= p.Newest
}

// Ignores reports whether the subscription of a kind passes over one of the cluster's own events although its pattern
// matches. Apart from dropped events, those are replayed dead letters: one that is meant for another subscription, one
// that was handled before a rewind, or one whose original the rewind delivers in its proper place.
func (p *Position) Ignores(kind string, m *read.Message) bool {
	only := m.Header.Get(wire.HeaderSubscription)
	if only == "" {
		return p.IsDropped(m)
	}
	original, _ := strconv.ParseUint(m.Header.Get(wire.HeaderOriginal), 10, 64) // It is 0 if an earlier release stored m.
	return only != kind || p.IsDropped(m) || slices.ContainsFunc(p.Passes, func(pass Pass) bool {
		return m.Seq <= pass.Last && m.Time.UnixNano() <= pass.Newest && (m.Seq <= pass.Done || original >= pass.From)
	})
}

// IgnoresForeign is [Position.Ignores] for a message of a foreign stream. If that holds the events of another cluster, the
// replayed dead letters among them are meant for a subscription of that cluster.
func (p *Position) IgnoresForeign(m *read.Message) bool {
	isReplay := m.Header.Get(wire.HeaderSubscription) != "" && wire.IsEventSubject(m.Subject)
	return isReplay || p.IsDropped(m)
}

// countDroppedAfter returns how many events the gaps after a sequence hold.
func (p *Position) countDroppedAfter(seq uint64) (n int) {
	for _, g := range p.Gaps {
		if g.From > seq {
			n += g.Events
		}
	}
	return n
}

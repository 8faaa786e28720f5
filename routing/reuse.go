package routing

import (
	"errors"
	"hash/maphash"
	"sync"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// reuseTableSize bounds the memory of a reuseDetector to 256 KiB.
const reuseTableSize = 1 << 14

// reuseDetector recognizes a message ID that this node uses a second time for a different body. NATS deduplicates by ID
// alone and may already have deleted the first message, so only the sender can compare the two.
//
// It is a direct-mapped cache: a new ID may evict an older one, which makes the detector miss a reuse but never invent
// one. Entries need no expiry, because they are consulted only after NATS has reported a duplicate.
type reuseDetector struct {
	mu      sync.Mutex
	seed    maphash.Seed
	entries []struct{ id, body uint64 } // allocated on first use
}

// observe records the result of storing m, and reports whether m was dropped as a duplicate of a different body. It
// reports each stored message at most once, so that a loop cannot flood the log.
func (d *reuseDetector) observe(m msgstore.Message, result error) (reused bool) {
	if m.ID == "" || result != nil && !errors.Is(result, outcome.ErrDuplicate) {
		return false
	}
	if m.To.IsChosen() {
		m.To = "" // A selector may choose another node for the repeat.
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.entries == nil {
		d.seed, d.entries = maphash.MakeSeed(), make([]struct{ id, body uint64 }, reuseTableSize)
	}
	id := maphash.Comparable(d.seed, [...]string{m.ID, string(m.To), m.Kind, m.Scope})
	entry, body := &d.entries[id%reuseTableSize], maphash.Bytes(d.seed, m.Data)
	switch {
	case result == nil:
		entry.id, entry.body = id, body
	case entry.id == id && entry.body != body:
		entry.id = 0
		return true
	}
	return false
}

// warnOfReusedIDs logs the messages that were dropped as duplicates although their bodies are new. results has one
// entry per message, or is nil if all were stored. It is for operations that hide ErrDuplicate from their caller.
func (r *Router) warnOfReusedIDs(ms []msgstore.Message, results []error) {
	for i, m := range ms {
		var result error
		if results != nil {
			result = results[i]
		}
		if r.reuse.observe(m, result) {
			r.cfg.Log.Warn("message dropped as a duplicate, but its body differs from the first one with this ID: "+
				"use a new ID for new work", "kind", m.Kind, "id", m.ID, risk.Attr())
		}
	}
}

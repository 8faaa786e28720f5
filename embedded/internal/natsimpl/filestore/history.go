package filestore

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server/avl"
)

// This file decides which messages in the blocks of a stream had been removed. It has no clock and does no I/O.
//
// There are two proofs: later messages of the same subject in the blocks, and the last index. A message has neither if the
// record of its successor has left the blocks, and no index was written in between. Such a message returns.

// history holds the records in the blocks of a stream, including those of removed messages.
type history struct {
	index       streamIndex
	subjects    map[string][]uint64 // the sequence numbers of their messages, in ascending order
	tombstones  avl.SequenceSet
	last        stamp // of any record
	lastMessage uint64
	hasDisorder bool // A sequence number repeats or goes back.

	messages, bytes int64 // including the removed messages
}

func newHistory(index streamIndex) *history {
	return &history{index: index, subjects: map[string][]uint64{}}
}

// add takes the records in the order of the blocks.
func (h *history) add(r record) {
	if r.seq >= h.last.seq { // An erased message has no time, but its tombstone does.
		h.last = r.stamp
	}
	if r.isTombstone {
		h.tombstones.Insert(r.seq)
		return
	}
	if len(r.subject) == 0 { // The message was erased or skipped.
		return
	}

	// A cluster that has lost writes issues their numbers again, so an older index may mean other messages.
	if r.seq <= h.index.last.seq && r.time > h.index.last.time {
		h.index = streamIndex{}
	}
	if r.seq <= h.lastMessage {
		h.hasDisorder = true
	}
	h.lastMessage = r.seq
	h.messages++
	h.bytes += int64(r.size)
	h.subjects[string(r.subject)] = append(h.subjects[string(r.subject)], r.seq)
}

// burialRules says what the records of a stream prove.
type burialRules struct {
	limit         int  // of the messages per subject
	mayLackWrites bool // A message may be missing because it was lost, as in a power failure without syncs.
	isReplicated  bool

	// The stream discards its oldest messages beyond those of these limits that are positive.
	maxMessages, maxBytes int64

	// savesSpace omits the messages that nats-server removes by itself. Until its next index, they then have only the proof that
	// they had before the crash.
	savesSpace bool
}

// burialPlan lists the changes that keep removed messages from returning.
type burialPlan struct {
	tombstones []uint64 // in ascending order
	time       int64    // for the tombstones, from which nats-server may take the time of the last message
	// dropsIndex says that a value has outlived its lost successor. It is current again, so the index must not testify
	// against it after another crash.
	dropsIndex bool
	// lostEnd is the last sequence number of a dropped index, if the blocks end before it. It must not be issued again.
	lostEnd uint64
}

func (h *history) planBurial(rules burialRules) (plan burialPlan) {
	if h.hasDisorder { // A tombstone could hit another message with the same number.
		return plan
	}

	isIndexAhead := h.index.last.seq > h.last.seq
	mayLackWrites := rules.mayLackWrites || isIndexAhead
	for subject, seqs := range h.subjects {
		removed := h.findRemoved(seqs, rules.limit)

		// Only the index speaks against the newest message on the disk. If it knows a successor, that may have been lost.
		isNewestRemoved := len(removed) > 0 && removed[0] == seqs[len(seqs)-1]
		if isNewestRemoved && mayLackWrites && h.index.subjects[subject] {
			removed = removed[1:]
			plan.dropsIndex = true
		}

		if rules.savesSpace && h.evictsByItself(seqs, removed, rules) {
			continue
		}
		plan.tombstones = append(plan.tombstones, removed...)
	}
	slices.Sort(plan.tombstones)

	// A stream without messages continues after the highest tombstone of its last block, which must not be an early one.
	isLastDeleted := h.last.seq > h.lastMessage || h.tombstones.Exists(h.last.seq)
	if len(plan.tombstones) > 0 && isLastDeleted {
		plan.tombstones = append(plan.tombstones, h.last.seq)
	}
	plan.time = h.last.time

	if plan.dropsIndex && isIndexAhead && !rules.isReplicated { // A replica fetches the lost messages instead.
		plan.lostEnd = h.index.last.seq
	}
	return plan
}

// evictsByItself reports whether the recovery of nats-server drops the removed messages of a subject, at no cost to others.
func (h *history) evictsByItself(seqs, removed []uint64, rules burialRules) bool {
	if len(removed) == 0 {
		return true
	}

	// nats-server applies the limits of the stream first, and counts the removed messages.
	hasTooMany := rules.maxMessages > 0 && h.messages > rules.maxMessages
	isTooLarge := rules.maxBytes > 0 && h.bytes > rules.maxBytes
	if hasTooMany || isTooLarge {
		return false
	}

	successors := 0
	for _, seq := range seqs {
		if seq > removed[0] && !h.tombstones.Exists(seq) {
			successors++
		}
	}
	return successors >= rules.limit
}

// findRemoved returns the messages of one subject that were removed and lack a tombstone, in descending order.
func (h *history) findRemoved(seqs []uint64, limit int) (removed []uint64) {
	successors := 0
	for _, seq := range slices.Backward(seqs) {
		hasTombstone := h.tombstones.Exists(seq)
		isExcluded := h.index.excludes(seq)
		if !hasTombstone && (isExcluded || successors >= limit) {
			removed = append(removed, seq)
		}

		// Under a limit of one, even a deleted message has replaced its predecessor. If the index excludes it, the index
		// has the last word on that predecessor too, which may date from a time with a higher limit.
		hasEvicted := limit == 1 || !hasTombstone
		if hasEvicted && !isExcluded {
			successors++
		}
	}
	return removed
}

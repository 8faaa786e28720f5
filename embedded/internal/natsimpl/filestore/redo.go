package filestore

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
)

// This file decides whether a crash has interrupted the commit of a staged batch. It has no clock and does no I/O.
//
// nats-server syncs a staged batch, checks its conditions, and copies it into the stream without syncs. Meanwhile it deletes
// or compacts the blocks of the values that the batch overwrites, so a power failure can take both the old and the new value.
// Its recovery resumes a batch only after the last message of the stream, and misses all other cases.
//
// A staged batch can also outlive its refusal, so it is copied only on proof that the server had accepted it. One proof is a
// message of the batch in the stream. The other has three parts: the stream contradicts no condition of the batch, a value
// that the batch overwrites has vanished, and the server has begun a write to the stream after it had staged the batch.

// stagedBatch holds the intact messages of a staged batch, in the form in which the stream stores them.
type stagedBatch struct {
	dir      string
	id       string
	messages []stagedMessage
	time     int64 // when its last message was staged

	isWhole       bool // It has its commit message, and all before it.
	isTransaction bool // Otherwise its writes are independent, and any part of them may be stored.
	isDiscarded   bool // The server had begun to delete it.
	// precedesWrite says that the last block of the stream is no older than the file of the batch. A journaling file system
	// records that time before the removal of a block, even if it loses the data.
	precedesWrite bool
}

type stagedMessage struct {
	subject         string
	header, payload []byte
}

// batchTail describes the messages at the end of a stream that belong to one batch. The zero value means that there are none.
type batchTail struct {
	id        string
	lastSeq   uint64
	copied    int  // how many messages from the start of the batch on are present
	hasHole   bool // A block has reached the disk without the end of its predecessor.
	hasCommit bool
}

// add takes the messages in the order of the blocks.
func (t *batchTail) add(r record) {
	id := findHeader(r.header, server.JSBatchId)
	if string(id) != t.id {
		*t = batchTail{id: string(id)}
	}
	if t.id == "" {
		return
	}

	t.lastSeq = r.seq
	t.hasCommit = findHeader(r.header, server.JSBatchCommit) != nil
	if position, _ := strconv.Atoi(string(findHeader(r.header, server.JSBatchSeq))); position == t.copied+1 {
		t.copied++
	} else {
		t.hasHole = true
	}
}

// findHeader returns the value of a header, or nil.
func findHeader(header []byte, key string) []byte {
	for line := range bytes.Lines(header) {
		if name, value, _ := bytes.Cut(line, []byte(":")); string(name) == key {
			return bytes.TrimSpace(value)
		}
	}
	return nil
}

// verdict says what a staged batch requires.
type verdict int

const (
	// needsNothing covers a batch that was open, refused or finished, or whose interruption has done no harm.
	needsNothing verdict = iota
	// needsRedo means that the server had accepted the batch.
	needsRedo
	// needsConsent means that values have vanished, while a part of the proof is missing.
	needsConsent
	// needsWarning means that values have vanished, but the stream has changed since. The clock may have been set back.
	needsWarning
	// lacksMessages means that the server had accepted the batch, whose staged copy is corrupt.
	lacksMessages
)

// chooseBatch returns the staged batch that requires something. There is at most one, because a stream commits one at a time.
func chooseBatch(batches []stagedBatch, h *history, tail batchTail) (stagedBatch, verdict) {
	var whole, partial stagedBatch // the newest of each
	for _, b := range batches {
		switch {
		case b.id == tail.id:
			if v := b.judgeBegun(h, tail); v != needsNothing {
				return b, v
			}
		case b.isDiscarded:
		case b.isWhole && b.time > whole.time:
			whole = b
		case !b.isWhole && b.time > partial.time:
			partial = b
		}
	}

	// An open batch can have conditions on the values that the committed one has destroyed, so it comes second.
	if v := whole.judgeUnseen(h); v != needsNothing {
		return whole, v
	}
	return partial, partial.judgeUnseen(h)
}

// judgeBegun is for the batch to which the last message of the stream belongs.
func (b stagedBatch) judgeBegun(h *history, tail batchTail) verdict {
	hasMovedOn := h.last.seq > tail.lastSeq
	isFinished := tail.hasCommit && !tail.hasHole
	switch {
	case hasMovedOn, isFinished:
		return needsNothing
	case !b.isWhole && b.isDiscarded:
		return needsNothing
	case !b.isWhole:
		return lacksMessages
	case tail.copied >= len(b.messages):
		return needsNothing
	case b.isTransaction, tail.hasHole, weighConditions(b.messages[tail.copied:], h).lastLost > 0:
		return needsRedo
	}
	return needsNothing // A full disk often leaves this state, which must not keep the server from starting.
}

// judgeUnseen is for a batch of which no message has reached the disk.
func (b stagedBatch) judgeUnseen(h *history) verdict {
	e := weighConditions(b.messages, h)
	isProven := b.precedesWrite && !e.isDoubtful
	switch {
	case e.lastLost == 0, e.isRefuted, e.isDoubtful && !b.precedesWrite:
		return needsNothing
	case h.last.time >= b.time:
		return needsWarning
	case isProven && b.isWhole:
		return needsRedo
	case isProven:
		return lacksMessages
	case b.isWhole:
		return needsConsent
	}
	return needsNothing
}

// evidence is what the history of a stream says about the conditions of a batch.
type evidence struct {
	isRefuted  bool // A condition had failed.
	isDoubtful bool // A condition fails on the disk, but the removal of a value can leave no trace.
	// lastLost is the latest value that the batch overwrites and that has vanished without a successor or a tombstone, or 0.
	lastLost uint64
}

func weighConditions(messages []stagedMessage, h *history) (e evidence) {
	isRemoved := func(seq uint64) bool { return h.tombstones.Exists(seq) || h.index.excludes(seq) }

	for _, m := range messages {
		expected, err := strconv.ParseUint(string(findHeader(m.header, server.JSExpectedLastSubjSeq)), 10, 64)
		if err != nil { // The write is unconditional.
			continue
		}

		subject := cmp.Or(string(findHeader(m.header, server.JSExpectedLastSubjSeqSubj)), m.subject)
		var latest uint64
		if seqs := h.subjects[subject]; len(seqs) > 0 {
			latest = slices.Max(seqs)
		}

		switch {
		case expected == 0:
			if latest > 0 && !isRemoved(latest) {
				e.isDoubtful = true
			}
		case latest > expected, isRemoved(expected):
			e.isRefuted = true
		case latest == expected:
		case subject == m.subject:
			e.lastLost = max(e.lastLost, expected)
		default: // The batch only reads this key, and so cannot have destroyed its value.
			e.isDoubtful = true
		}
	}
	return e
}

package keys

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
)

// Reading a message from the stream takes tens of microseconds, so a successor that had to read a large backlog would
// pause the kind for many seconds. The dispatcher of lanes therefore stores an index: a series of segments, each of which
// lists the sequence, time and lane of the unfinished messages in a range of sequences. A successor reads the index, and
// from the stream only the few messages after it.
//
// A segment may list messages that have finished since; the checkpoint decides. The ranges are contiguous, and a
// successor reads the stream from the first gap on, so a missing segment costs time but loses nothing. This file has no
// clock and does no I/O.
//
// A segment is the byte 1, the varints "after" and "through", and an entry for each unfinished message in that range: the
// varint difference to the previous sequence (initially "after"), the signed varint difference to the previous time
// (initially 0), and the lane's name preceded by its varint length.

const (
	maxSegmentSize = 2048 // messages that a segment lists at most, and that are read before the next one is written
	maxEntryBytes  = flow.MaxLane + 3*binary.MaxVarintLen64
	segmentBytes   = 8 << 20 // bytes that are read before the next one is written
	indexVersion   = 1
)

// segment describes the stored segment for the sequences from after, exclusive, to through.
type segment struct {
	after, through uint64
	unfinished     int    // how many of the listed messages still are
	seq            uint64 // where the segment itself is stored; 0 while it is being written
}

// indexEntry is a message in a segment.
type indexEntry struct {
	stored int64
	lane   string
}

// laneIndex tracks the stored segments.
type laneIndex struct {
	segments []*segment // ascending and contiguous
	obsolete []uint64   // stored segments that are no longer needed
	// These count what the dispatcher has read since the last segment.
	unindexed, unindexedBytes int
}

// recordFinished counts a message as finished in the segment that lists it.
func (x *laneIndex) recordFinished(seq uint64) {
	i, _ := slices.BinarySearchFunc(x.segments, seq, func(s *segment, seq uint64) int { return cmp.Compare(s.through, seq) })
	if i < len(x.segments) {
		x.segments[i].unfinished--
	}
}

// planSegment returns the next segment to store and its contents of at most maxBytes, or nil. It counts
// the segment as stored.
//
// Neighbors that together list at most half a segment of unfinished messages are merged. That keeps the size of the
// index proportional to the backlog, and takes at most one write for each segment that is appended.
func (x *laneIndex) planSegment(q *laneQueues, cursor uint64, maxBytes int) (*segment, []byte) {
	segmentSize := max(min(maxBytes/maxEntryBytes, maxSegmentSize), 1)
	from, to := x.findMergeable(segmentSize)
	s := &segment{through: cursor}
	switch {
	case to > from:
		s.after, s.through = x.segments[from].after, x.segments[to-1].through
	case x.unindexed < segmentSize && x.unindexedBytes < segmentBytes:
		return nil, nil
	case from > 0:
		s.after = x.segments[from-1].through
	}
	entries := q.listUnfinished(s.after, s.through, segmentSize)
	if to > from && entries.bound < s.through { // The counts were too low, so this range cannot be merged.
		x.segments[from].unfinished = segmentSize
		return nil, nil
	}
	if s.through, s.unfinished = entries.bound, len(entries.items); to == from && s.through == cursor {
		x.unindexed, x.unindexedBytes = 0, 0
	}
	for _, old := range x.segments[from:to] {
		x.obsolete = append(x.obsolete, old.seq)
	}
	x.segments = slices.Replace(x.segments, from, to, s)
	return s, encodeSegment(s, entries.items)
}

// findMergeable returns the first run of segments that should be merged, or the empty range at the end.
func (x *laneIndex) findMergeable(segmentSize int) (from, to int) {
	for from = range x.segments {
		sum := 0
		for to = from; to < len(x.segments) && sum+x.segments[to].unfinished <= segmentSize/2; to++ {
			sum += x.segments[to].unfinished
		}
		if to-from > 1 {
			return from, to
		}
	}
	return len(x.segments), len(x.segments)
}

// listUnfinished returns the first segmentSize unfinished messages in a range of sequences.
func (q *laneQueues) listUnfinished(after, through uint64, segmentSize int) lowest[indexEntry] {
	entries := lowest[indexEntry]{limit: segmentSize, bound: through}
	for _, m := range q.queues.keys {
		if m.seq > after {
			entries.add(m.seq, indexEntry{m.stored.UnixNano(), m.lane.name})
		}
	}
	for _, l := range q.lanes {
		from, _ := l.findWaiting(after + 1)
		for _, w := range l.waiting[from:] {
			if !entries.add(w.seq, indexEntry{w.stored, l.name}) {
				break
			}
		}
	}
	entries.trim()
	return entries
}

// findWaiting returns the position of the first waiting message from a sequence on, and whether it has that sequence.
func (l *lane) findWaiting(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(l.waiting, seq, func(w waitingMessage, seq uint64) int { return cmp.Compare(w.seq, seq) })
}

// encodeSegment returns the stored form of a segment, which docs/internals/wire.md specifies.
func encodeSegment(s *segment, entries []sequenced[indexEntry]) []byte {
	data := binary.AppendUvarint(binary.AppendUvarint([]byte{indexVersion}, s.after), s.through)
	seq, ms := s.after, int64(0)
	for _, e := range entries {
		at := e.value.stored / int64(time.Millisecond)
		data = binary.AppendVarint(binary.AppendUvarint(data, e.seq-seq), at-ms)
		data = append(binary.AppendUvarint(data, uint64(len(e.value.lane))), e.value.lane...)
		seq, ms = e.seq, at
	}
	return data
}

// storedSegment is a segment as read from the stream.
type storedSegment struct {
	segment
	entries []byte
}

// decodeSegment returns false if data is malformed or has an unknown version.
func decodeSegment(seq uint64, data []byte) (s storedSegment, ok bool) {
	if len(data) == 0 || data[0] != indexVersion {
		return s, false
	}
	data = data[1:]
	for _, field := range []*uint64{&s.after, &s.through} {
		value, size := binary.Uvarint(data)
		if size <= 0 {
			return s, false
		}
		*field, data = value, data[size:]
	}
	s.seq, s.entries = seq, data
	return s, s.through < seq && s.visit(func(waitingMessage, []byte) {})
}

// visit calls f for each entry, and returns false if one is malformed.
func (s *storedSegment) visit(f func(w waitingMessage, lane []byte)) bool {
	data, seq, ms := s.entries, s.after, int64(0)
	for len(data) > 0 {
		delta, a := binary.Uvarint(data)
		elapsed, b := binary.Varint(data[max(a, 0):])
		length, c := binary.Uvarint(data[max(a, 0)+max(b, 0):])
		if min(a, b, c) <= 0 || length > uint64(len(data)-a-b-c) || delta == 0 || seq > s.through || delta > s.through-seq {
			return false
		}
		seq, ms, data = seq+delta, ms+elapsed, data[a+b+c:]
		f(waitingMessage{seq, ms * int64(time.Millisecond)}, data[:length])
		data = data[length:]
	}
	return true
}

// restore passes the messages that the stored segments list after cursor to add, which reports whether they are
// unfinished. It returns the sequence up to which the index is complete.
func (x *laneIndex) restore(stored []storedSegment, cursor uint64, add func(waitingMessage, []byte) bool) uint64 {
	slices.SortFunc(stored, func(a, b storedSegment) int {
		return cmp.Or(cmp.Compare(a.after, b.after), cmp.Compare(b.through, a.through), cmp.Compare(b.seq, a.seq))
	})
	indexed := uint64(0)
	for _, s := range stored {
		if s.after > cursor || s.through <= indexed { // It follows a gap, or has been replaced.
			x.obsolete = append(x.obsolete, s.seq)
			continue
		}
		kept := &segment{after: indexed, through: s.through, seq: s.seq}
		s.visit(func(w waitingMessage, lane []byte) {
			if w.seq > cursor && add(w, lane) {
				kept.unfinished++
			}
		})
		x.segments, indexed, cursor = append(x.segments, kept), s.through, max(cursor, s.through)
	}
	return cursor
}

package keys

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"time"
)

// A checkpoint describes the unfinished messages in two parts. The oldest maxListed of them are listed one by one. If
// messages beyond that list have started, marks describe the remainder in space that does not depend on the length of a
// key's queue. Whatever neither part covers counts as unfinished. This file has no clock and does no I/O.

// marks describes the messages after checkpoint.Read. Such a message is done if its sequence is at most the mark of its
// kind, unless its key has a mark at or before it. No mark refers to the contents of a message, so deleting messages
// does not change what the marks say about others.
type marks struct {
	// Kinds holds the horizon of each kind. No message of a kind that is missing here counts as done.
	Kinds map[string]uint64 `json:"kinds"`
	// Keys holds the keys that have unfinished messages within the horizon of their kind, by hashKey.
	Keys map[string]keyMark `json:"keys,omitempty"`
}

// keyMark says that the messages of a key are unfinished from a sequence on.
type keyMark struct {
	From  uint64     `json:"f"`
	Tries retryState `json:"t,omitzero"` // of the message From
}

// hashKey returns the fixed-size name of a key in a checkpoint. With 96 bits, collisions are negligible.
func hashKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return base64.RawStdEncoding.EncodeToString(sum[:12])
}

// lookup returns what the marks say about a message.
func (s marks) lookup(seq uint64, kind, keyHash string) (tries retryState, done bool) {
	mark, marked := s.Keys[keyHash]
	if marked && seq == mark.From {
		tries = mark.Tries
	}
	return tries, seq <= s.Kinds[kind] && (!marked || seq < mark.From)
}

// horizon returns the last sequence that the checkpoint may record as done.
func (p *checkpoint) horizon() uint64 {
	last := p.Read
	for _, seq := range p.Marks.Kinds {
		last = max(last, seq)
	}
	return last
}

// Bounds for the encoded size of the parts of a checkpoint, in bytes.
const (
	fixedBytes    = 1 << 10 // everything except the lists
	maxDeltaBytes = 21
	maxTriesBytes = 72
	minEntryBytes = 12 // of a lane's head; listing more entries than this allows would be wasted work
)

// maxEntries returns how many entries each part of a checkpoint of maxBytes may have.
func maxEntries(maxBytes int) int { return min(maxListed, maxBytes/minEntryBytes) }

// fitSnapshot returns the first checkpoint of at most maxBytes that take returns for a falling limit of entries.
func fitSnapshot(maxBytes int, take func(limit int) checkpoint) checkpoint {
	for limit := maxEntries(maxBytes); ; limit = limit * 3 / 4 {
		if p := take(limit); limit <= 1 || p.fits(maxBytes) {
			return p
		}
	}
}

// fits reports whether the encoded checkpoint has at most maxBytes. Only a large one is encoded to find out.
func (p *checkpoint) fits(maxBytes int) bool {
	bound := fixedBytes + maxDeltaBytes*len(p.Open) + maxTriesBytes*len(p.Tries) + (len(p.Lanes.Heads)+len(p.Lanes.Buckets))/3*4
	isSmall := bound <= maxBytes && len(p.Marks.Kinds) == 0
	return isSmall || len(encodeJSON(p)) <= maxBytes
}

// snapshot returns a checkpoint of the queues that lists at most limit messages and marks at most limit keys and kinds.
// It marks fewer if the checkpoint would exceed maxBytes.
func (l *keyQueues) snapshot(now time.Time, limit, maxBytes int) checkpoint {
	p := l.listOpen(now, l.horizon, limit)
	if p.Read == l.horizon {
		return p
	}
	for space := maxBytes - len(encodeJSON(p)) - len(`,"marks":`); limit > 0; limit /= 2 {
		s := l.markRemainder(now, p.Read, limit)
		if len(encodeJSON(s)) <= space {
			p.Marks = s
			break
		}
		limit = min(limit, max(len(s.Keys), len(s.Kinds)))
	}
	return p
}

// listOpen returns a checkpoint without marks that reaches as far toward a sequence as limit open messages allow.
func (l *keyQueues) listOpen(now time.Time, bound uint64, limit int) checkpoint {
	open := lowest[retryState]{limit: limit, bound: bound}
	for _, m := range l.keys {
		if !open.add(m.seq, m.retryState(now)) {
			continue
		}
		for _, q := range m.rest {
			if !open.add(q.seq, retryState{0, int(q.crashes), 0}) {
				break
			}
		}
	}
	open.trim()
	p, seqs := checkpoint{Read: open.bound}, make([]uint64, len(open.items))
	for i, item := range open.items {
		if seqs[i] = item.seq; item.value != (retryState{}) {
			if p.Tries == nil {
				p.Tries = map[int]retryState{}
			}
			p.Tries[i] = item.value
		}
	}
	p.Open = encodeDeltas(seqs)
	return p
}

// markRemainder returns the marks for the messages after read. If more than limit keys need a mark, the marks of the
// kinds stop before the first message that would be left without one.
func (l *keyQueues) markRemainder(now time.Time, read uint64, limit int) marks {
	heads := lowest[*message]{limit: limit, bound: l.horizon}
	for _, m := range l.keys {
		if seq, ok := l.firstNeedingMark(m, read); ok {
			heads.add(seq, m)
		}
	}
	heads.trim()
	s := marks{Kinds: map[string]uint64{}, Keys: map[string]keyMark{}}
	for _, k := range l.kinds {
		if seq := min(k.horizon, heads.bound); seq > read && len(s.Kinds) < limit {
			s.Kinds[k.name] = seq
		}
	}
	for _, item := range heads.items {
		m, mark := item.value, keyMark{From: item.value.seq}
		if m.seq > read {
			mark.Tries = m.retryState(now)
		}
		s.Keys[hashKey(m.key)] = mark
	}
	return s
}

// firstNeedingMark returns the first message of a key that would count as done without a mark: it comes after read and
// lies within the horizon of its kind. To bound the search, it may return an earlier message of a long queue.
func (l *keyQueues) firstNeedingMark(head *message, read uint64) (seq uint64, ok bool) {
	if head.seq > read && head.seq <= l.forKind(head.kind).horizon {
		return head.seq, true
	}
	from, _ := slices.BinarySearchFunc(head.rest, read+1, func(q queued, seq uint64) int { return cmp.Compare(q.seq, seq) })
	for i, q := range head.rest[from:] {
		if q.seq <= l.kinds[q.kind].horizon || i == maxBatchSize {
			return q.seq, true
		}
	}
	return 0, false
}

// lowest selects the items with the lowest sequences. After trim, it holds exactly the added items up to bound, sorted,
// and there are at most limit of them.
type lowest[T any] struct {
	limit int
	bound uint64
	items []sequenced[T]
}

type sequenced[T any] struct {
	seq   uint64
	value T
}

// reserve allocates space for n calls of add.
func (s *lowest[T]) reserve(n int) { s.items = slices.Grow(s.items, min(n, 2*s.limit+1)) }

// add offers an item and reports whether it was within the bound.
func (s *lowest[T]) add(seq uint64, value T) bool {
	if seq > s.bound {
		return false
	}
	if s.items = append(s.items, sequenced[T]{seq, value}); len(s.items) > 2*s.limit {
		s.trim()
	}
	return true
}

// trim sorts the items and lowers the bound until at most limit of them remain.
func (s *lowest[T]) trim() {
	slices.SortFunc(s.items, func(a, b sequenced[T]) int { return cmp.Compare(a.seq, b.seq) })
	if len(s.items) > s.limit {
		s.bound, s.items = s.items[s.limit].seq-1, s.items[:s.limit]
	}
}

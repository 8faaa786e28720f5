package keys

import (
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
)

// The messages of a lane start in stream order, so a checkpoint needs one sequence per lane, however long the lane is:
// that of its first waiting message. The messages that have started are listed as for keys. This file has no clock and
// does no I/O.
//
// A table is a series of rows, each the first 8 bytes of the SHA-256 of a lane's name and an unsigned varint. It is base64
// in JSON.
//
// In the checkpoint, "lanes.heads" is a table of each lane's first waiting message, as differences between ascending
// sequences. "lanes.bucket" and the table "lanes.buckets" give the milliseconds after "lanes.at" at which the token
// buckets of the kind and of its lanes are full; "truncated" means that some are omitted. "seen", "waiting" and "oldest"
// describe the backlog, and "paused", "paused_messages" and "paused_until" its paused lanes. A dispatcher that applies
// pauses sets "pauses" in its calls.

const (
	typicalHeadBytes = 10 // a hash and a short distance
	// A successor takes longer to start than a bucket that is this close to being full takes to fill.
	negligibleRefill = 5 * time.Millisecond
)

// snapshot returns a checkpoint that has the heads of at most limit lanes, and at least a third as many token buckets. If
// more lanes need a head, it ends before the first one that does not fit, and later messages count as unfinished.
func (q *laneQueues) snapshot(now time.Time, limit int) checkpoint {
	s := flow.State{At: now.UnixMilli(), Waiting: q.waiting, Bucket: max(q.bucket.FullAt.Sub(now).Milliseconds(), 0)}
	heads := lowest[flow.Hash]{limit: limit, bound: q.queues.horizon}
	heads.reserve(min(len(q.lanes), q.waiting))
	var refilling []*lane
	for _, l := range q.lanes {
		if l.bucket.FullAt.After(now) {
			refilling = append(refilling, l)
		}
		if len(l.waiting) == 0 {
			continue
		}
		heads.add(l.waiting[0].seq, l.hash)
		if stored := time.Unix(0, l.waiting[0].stored); s.Oldest.IsZero() || stored.Before(s.Oldest) {
			s.Oldest = stored
		}
	}
	heads.trim()
	s.Heads = slices.Grow(s.Heads, len(heads.items)*typicalHeadBytes)
	last := uint64(0)
	for _, head := range heads.items {
		s.Heads, last = s.Heads.Append(head.value, head.seq-last), head.seq
	}
	rows := len(heads.items)
	addBucket := func(lane flow.Hash, fullAt time.Time) {
		if left := fullAt.Sub(now); left > negligibleRefill {
			if rows++; rows > limit+limit/3+1 {
				s.Truncated = true
				return
			}
			s.Buckets = s.Buckets.Append(lane, uint64(left.Milliseconds())+1)
		}
	}
	for _, l := range refilling {
		addBucket(l.hash, l.bucket.FullAt)
	}
	for lane, fullAt := range q.inherited.fullAt {
		addBucket(lane, fullAt)
	}
	p := q.queues.listOpen(q.queues.now, heads.bound, limit)
	p.Lanes = s
	return p
}

// progress returns what the checkpoint of a kind's lanes says about their messages.
func (p *checkpoint) progress() flow.Progress { return flow.NewProgress(p.Read, p.Open, p.Lanes) }

// inheritedBuckets holds the token buckets of a checkpoint until their lanes have a message or they are full.
type inheritedBuckets struct {
	fullAt map[flow.Hash]time.Time
	// othersFullAt applies to the lanes that a truncated checkpoint omits. It is zero if the checkpoint omits none.
	othersFullAt time.Time
}

// resumeFrom adopts the token buckets of a checkpoint whose time has been converted to the local clock.
func (q *laneQueues) resumeFrom(s flow.State, now time.Time) {
	at := now.Add(time.UnixMilli(s.At).Sub(now)) // This keeps the monotonic reading.
	if s.Bucket > 0 {
		q.bucket.FullAt = at.Add(time.Duration(s.Bucket+1) * time.Millisecond)
		q.bucket.Convert(flow.Rate{}, q.rate, now)
	}
	q.inherited.fullAt = map[flow.Hash]time.Time{}
	for lane, ms := range s.Buckets.All {
		fullAt := at.Add(time.Duration(ms) * time.Millisecond)
		if q.inherited.fullAt[lane] = fullAt; s.Truncated && fullAt.After(q.inherited.othersFullAt) {
			q.inherited.othersFullAt = fullAt
		}
	}
}

// restore gives a new lane the bucket that it had under the previous dispatcher.
func (b *inheritedBuckets) restore(l *lane) {
	fullAt, ok := b.fullAt[l.hash]
	if !ok {
		fullAt = b.othersFullAt
	}
	l.bucket.FullAt = fullAt
	delete(b.fullAt, l.hash)
}

func (b *inheritedBuckets) expire(now time.Time) {
	maps.DeleteFunc(b.fullAt, func(_ flow.Hash, fullAt time.Time) bool { return !fullAt.After(now) })
}

// addToLane queues the next message of the kind, unless the recovered state shows that it is done. It reports whether
// the message is unfinished.
func (d *dispatcher) addToLane(name []byte, w waitingMessage, now time.Time) (unfinished bool) {
	q := d.lanes.laneQueues
	l := q.forName(name)
	d.forgetIfReused(w.seq, w.stored)
	tries, open := d.open[w.seq]
	delete(d.open, w.seq)
	tries = d.latestTries(w.seq, tries)
	waiting, pending := d.lanes.progress.IsWaiting(w.seq, l.hash), d.runs[w.seq]
	done, crashes := pending == nil && d.done[w.seq], d.crashes[w.seq]
	if waiting && (pending != nil || done || crashes+tries.failures() > 0) { // It started after the checkpoint.
		l.owed++
		q.bucket.Take(q.rate, now)
		q.bucket.Convert(q.rate, q.rate, now)
	}
	isUnfinished := open || waiting || pending != nil
	switch {
	case done || !isUnfinished:
		d.queues.extendHorizon(d.queues.forKind(q.kind), w.seq)
		return false
	case pending != nil:
		crashes = 0
		fallthrough
	case open || tries.failures() > 0:
		d.queues.final.set(w.seq, d.final[w.seq])
		q.open(&message{
			seq: w.seq, stored: time.Unix(0, w.stored), lane: l, pending: pending,
			failures: tries.failures(), crashes: max(tries.crashes(), crashes), retryAt: tries.retryAt(d.loadedAt),
		})
	default:
		if crashes > 0 {
			q.crashes[w.seq] = crashes
		}
		q.add(l, w, now)
	}
	return true
}

package write

import (
	"time"

	"github.com/catga/catga-go/internal/natsio/flight"
)

// This file has no clock and does no I/O.

// Sends share a commit only where that cannot slow them. Writes wait for each other only while those in flight keep the
// disk busy, and a batch must save more syncs than fit into a round trip. A message with an ID stays out, because one
// duplicate fails a batch. So do events and topics, because their readers act on republished messages. nats-server 2.15.3
// sends those only after the sync of a batch, but it has queued them before, and sends them even if the sync fails.

// A server that syncs every write needs at least 0.2 ms per message, but only one sync per atomic batch. Any other
// server needs 15 µs per message and 5 ms extra per atomic batch. Servers do not reveal their sync setting, so the
// sender times its writes. It subtracts the time of a ping, which waits for the network but not for the disk.
const (
	sampleSize = 32 // Smaller batches are never atomic.
	slowWrite  = 150 * time.Microsecond
	// batchCost is how many synced writes take a single server as long as an atomic batch.
	batchCost = 20
	// busyWrites are enough to keep the disk of a nearby server busy, so further writes would wait anyway.
	busyWrites = 16
	// unmeasuredWrites may be in flight before the first verdict. Even a hard disk syncs them within RequestTimeout.
	unmeasuredWrites = 128
	// tentativeLifetime is how long a verdict counts that rests on a single write.
	tentativeLifetime = 100 * time.Millisecond
	// A server that has once needed less than fastWrite is not suspected of syncing for fastMemory. A busy machine can make
	// any server look slow, but nothing makes a slow one that fast.
	fastWrite  = 100 * time.Microsecond
	fastMemory = 5 * time.Minute
)

// verdict is a finding whether the stream gains from atomic batches. After it has expired, individual writes still follow
// it until there is another one.
type verdict struct {
	isAtomic bool
	// inTransit is how many writes the disk syncs during a round trip (the bandwidth-delay product).
	inTransit int
	// isTentative means that the verdict rests on a single write. It can make writes queue up, but does not decide how a
	// group is stored.
	isTentative bool
	ping        time.Duration // 0 if there was none
	timed       timedWrite    // zero unless the verdict is tentative
	fastAt      time.Time     // when the server has last proved that it does not sync
	expires     time.Time
}

// timedWrite describes an individual write.
type timedWrite struct {
	start, end time.Time
	ahead      int64 // how many others it has waited for at most
	// These count all individual writes: those that had begun at its start, and those that had ended at its end.
	begun, ended int64
}

// replyTimes says how long after pipelined writes were sent their first and their last reply have arrived.
type replyTimes struct{ first, last time.Duration }

// afterSample returns the verdict on sampleSize pipelined writes. v is the previous one, or nil.
func (v *verdict) afterSample(replies replyTimes, ping time.Duration, now time.Time) *verdict {
	roundTrip := v.estimateRoundTrip(ping)
	perWrite := (replies.last - replies.first) / (sampleSize - 1) // The first may have waited for earlier writes.
	return &verdict{
		isAtomic:  replies.last-roundTrip > sampleSize*slowWrite,
		inTransit: int(roundTrip / max(perWrite, slowWrite)),
		ping:      ping,
		fastAt:    v.findProof(sampleSize, replies.last, now),
		expires:   now.Add(flight.VerdictLifetime),
	}
}

// afterWrite returns the verdict on an individual write that had others ahead of it. v is the previous one, or nil.
func (v *verdict) afterWrite(w timedWrite, ping time.Duration) *verdict {
	perWrite := (w.end.Sub(w.start) - ping) / time.Duration(w.ahead+1) // This is too low if some were on their way back.
	earlier := w
	if v != nil && v.isTentative {
		earlier = v.timed
	}
	return &verdict{
		isAtomic:    perWrite > slowWrite,
		inTransit:   int(v.estimateRoundTrip(ping) / max(perWrite, slowWrite)),
		isTentative: true,
		ping:        ping,
		timed:       w,
		fastAt:      v.findProof(w.ended-earlier.begun, w.end.Sub(earlier.start), w.end),
		expires:     w.end.Add(tentativeLifetime),
	}
}

// findProof returns the next value of fastAt, given how many writes have both begun and ended within a period.
func (v *verdict) findProof(writes int64, period time.Duration, now time.Time) time.Time {
	switch {
	case writes >= sampleSize && period < time.Duration(writes)*fastWrite:
		return now
	case v == nil:
		return time.Time{}
	}
	return v.fastAt
}

// estimateRoundTrip disregards a single ping that a busy process has been slow to notice.
func (v *verdict) estimateRoundTrip(ping time.Duration) time.Duration {
	if v == nil || v.ping == 0 {
		return ping
	}
	return min(ping, v.ping)
}

func (v *verdict) isCurrent(now time.Time) bool { return v != nil && now.Before(v.expires) }

// policy says when urgent writes to a single server wait for each other, and returns false if they never do. Waiting must
// not lower their rate, whatever the round trip:
//
//   - A write waits only while those in flight suffice to keep the disk busy.
//   - The disk idles for a round trip after each group, so a group must save more syncs than fit into that time.
func (v *verdict) policy() (p flight.GroupPolicy, mayQueue bool) {
	if v == nil {
		return flight.GroupPolicy{Busy: unmeasuredWrites, MinSize: sampleSize}, true
	}
	inTransit := v.inTransit * 5 / 4 // The margin covers jitter, and the time that a batch takes per message.
	p.Busy = max(busyWrites, inTransit)
	p.MinSize = max(sampleSize, batchCost+inTransit)
	isKnownFast := v.fastAt.Add(fastMemory).After(v.expires)
	return p, v.isAtomic && !isKnownFast && p.MinSize <= flight.MaxGroupSize
}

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

// A single server that does not sync each write stores 32 pipelined messages ten times as fast as an atomic batch of them.
// One that does stores a batch of 1,000 at least ten times as fast. Servers do not reveal that setting, so the sender times
// its writes, and uses a batch from the size at which both ways take equally long. Near that size, an error costs little.
const (
	// An atomic batch takes batchTime, and batchedWriteTime for each message.
	batchTime, batchedWriteTime = 3 * time.Millisecond, 30 * time.Microsecond
	// batchCost is how many synced writes take a slow disk as long as an atomic batch.
	batchCost = 20

	sampleSize = 32 // Smaller batches are never atomic.
	// busyWrites are enough to keep the disk of a nearby server busy, so further writes would wait anyway.
	busyWrites = 16
	// unmeasuredWrites may be in flight before the first measurement. Even a hard disk syncs them within RequestTimeout.
	unmeasuredWrites = 128

	// tentativeLifetime is how long a measurement counts that rests on a single write or a single ping.
	tentativeLifetime = 100 * time.Millisecond
	// recordLifetime is how long the fastest writes of a server count.
	recordLifetime = 5 * time.Minute
)

// speed is how fast a single server stores the individual writes of a stream. It is immutable.
type speed struct {
	server    string // its ID, because a restart can change the settings
	perWrite  time.Duration
	roundTrip time.Duration
	ping      time.Duration // the latest one

	// A busy machine can make any server look slow, but nothing makes a slow one look fast. The least time per write,
	// including its share of the round trip, therefore caps perWrite until recordExpires.
	record        time.Duration
	recordExpires time.Time

	timed   timedWrite // zero unless the measurement rests on this single write, which is too rough for choosing a batch
	expires time.Time  // After it, individual writes still follow the measurement until there is another one.
}

// timedWrite describes an individual write.
type timedWrite struct {
	start, end time.Time
	// These count all individual writes, including this one.
	inFlight, storedAtStart, storedAtEnd int64
}

// afterGroup returns the speed after a group of n pipelined writes.
func (s speed) afterGroup(n int, took, ping time.Duration, now time.Time) speed {
	// A busy process can be slow to notice a ping, so the first one does not count as the time of the network. If it would
	// matter, the next group repeats the measurement.
	network := min(s.ping, ping)
	lifetime := flight.VerdictLifetime
	if s.expires.IsZero() && ping > took/2 {
		lifetime = tentativeLifetime
	}

	s = s.afterPing(ping).afterWrites(int64(n), took, now)
	s = s.withTimePerWrite((took-network)/time.Duration(n), now)
	s.timed = timedWrite{}
	s.expires = now.Add(lifetime)
	return s
}

// afterWrite returns the speed after an individual write that had others ahead of it.
func (s speed) afterWrite(w timedWrite, ping time.Duration) speed {
	earlier := w
	if s.isRough() {
		earlier = s.timed
	}

	sinceEarlier := w.storedAtEnd - earlier.storedAtStart - earlier.inFlight
	s = s.afterPing(ping).afterWrites(sinceEarlier, w.end.Sub(earlier.start), w.end)

	// Writes need not be sent in the order in which they began, so only those that have ended count as ahead of this one.
	// The result is too low if some were on their way back.
	waited := w.end.Sub(w.start) - ping
	s = s.withTimePerWrite(waited/time.Duration(max(w.storedAtEnd-w.storedAtStart, 1)), w.end)
	s.timed = w
	s.expires = w.end.Add(tentativeLifetime)
	return s
}

// afterPing disregards a single ping that is slower than its predecessor.
func (s speed) afterPing(ping time.Duration) speed {
	s.roundTrip = ping
	if !s.expires.IsZero() {
		s.roundTrip = min(ping, s.ping)
	}
	s.ping = ping
	return s
}

// afterWrites updates the record, given how many writes have both begun and ended within a period.
func (s speed) afterWrites(n int64, period time.Duration, now time.Time) speed {
	if n < sampleSize {
		return s
	}

	perWrite := period / time.Duration(n)
	if perWrite <= s.record || now.After(s.recordExpires) {
		s.record = perWrite
		s.recordExpires = now.Add(recordLifetime)
	}
	return s
}

func (s speed) withTimePerWrite(measured time.Duration, now time.Time) speed {
	s.perWrite = measured
	if now.Before(s.recordExpires) {
		s.perWrite = min(measured, s.record)
	}
	return s
}

func (s speed) isRough() bool { return !s.timed.start.IsZero() }

// minBatch returns the size from which an atomic batch is faster than pipelined writes, and false if it never is.
func (s speed) minBatch() (int, bool) {
	saved := s.perWrite - batchedWriteTime
	if saved <= 0 {
		return 0, false
	}
	return max(batchCost, int(batchTime/saved)), true
}

// favorsBatch reports whether n messages are faster as an atomic batch.
func (s speed) favorsBatch(n int) bool {
	size, ok := s.minBatch()
	return ok && n >= size
}

// needsSample reports whether a group of n has to begin with a pipelined sample. A group that is pipelined anyway measures
// itself.
func (s speed) needsSample(n int, now time.Time) bool {
	isUnknown := s.expires.IsZero() || s.isRough()
	isOutdated := now.After(s.expires) && s.favorsBatch(n)
	return isUnknown || isOutdated
}

// policy says when urgent writes wait for each other, and returns false if they never do. Waiting must not lower their
// rate, whatever the round trip:
//
//   - A write waits only while those in flight suffice to keep the disk busy.
//   - The disk idles for a round trip after each group, so a group must save more syncs than fit into that time.
func (s speed) policy() (p flight.GroupPolicy, mayQueue bool) {
	if s.expires.IsZero() {
		return flight.GroupPolicy{Busy: unmeasuredWrites, MinSize: sampleSize}, true
	}

	size, ok := s.minBatch()
	if !ok {
		return p, false
	}

	// This is the bandwidth-delay product. The margin covers jitter, and the time that a batch takes per message.
	inTransit := int(s.roundTrip/s.perWrite) * 5 / 4
	p.Busy = max(busyWrites, inTransit)
	p.MinSize = max(sampleSize, size+inTransit)
	return p, p.MinSize <= flight.MaxGroupSize
}

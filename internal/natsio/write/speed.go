package write

import (
	"cmp"
	"math"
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
	// An atomic batch takes batchTime, and more for each message. Concurrent senders add the time of their own work.
	batchTime, bulkWriteTime, concurrentWriteTime = 2 * time.Millisecond, 30 * time.Microsecond, 80 * time.Microsecond
	// batchCost is how many synced writes take a slow disk as long as an atomic batch.
	batchCost = 20

	sampleSize = 32 // Smaller batches are never atomic.
	// busyWrites are enough to keep the disk of a nearby server busy, so further writes would wait anyway.
	busyWrites = 16
	// unmeasuredWrites may be in flight before the first measurement. Even a hard disk syncs them within RequestTimeout.
	unmeasuredWrites = 128

	// tentativeLifetime is how long a measurement counts that rests on a single write.
	tentativeLifetime = 100 * time.Millisecond
	// recordLifetime is how long the fastest writes of a server count.
	recordLifetime = 5 * time.Minute
)

// speed is how fast a single server stores the individual writes of a stream.
type speed struct {
	server     string // its ID, because a restart can change the settings
	perWrite   time.Duration
	roundTrip  time.Duration
	ping       time.Duration // the latest one
	isDoubtful bool          // perWrite is low because of a single long ping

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
	s.isDoubtful = s.expires.IsZero() && ping > took/2
	s.updatePing(ping)
	s.updateRecord(int64(n), took, now)
	s.updatePerWrite((took-s.roundTrip)/time.Duration(n), now)
	s.timed = timedWrite{}
	s.expires = now.Add(flight.VerdictLifetime)
	return s
}

// afterWrite returns the speed after an individual write that had others ahead of it.
func (s speed) afterWrite(w timedWrite, ping time.Duration) speed {
	earlier := w
	if s.isRough() {
		earlier = s.timed
	}
	s.updateRecord(w.storedAtEnd-earlier.storedAtStart-earlier.inFlight, w.end.Sub(earlier.start), w.end)

	// Writes need not be sent in the order in which they began, so only those that have ended count as ahead of this one.
	// The result is too low if some were on their way back.
	waited := w.end.Sub(w.start) - ping
	s.updatePerWrite(waited/time.Duration(w.storedAtEnd-w.storedAtStart), w.end)
	s.updatePing(ping)
	s.timed = w
	s.expires = w.end.Add(tentativeLifetime)
	return s
}

// updateRecord takes the number of writes that have both begun and ended within a period.
func (s *speed) updateRecord(n int64, period time.Duration, now time.Time) {
	if n < sampleSize {
		return
	}

	perWrite := period / time.Duration(n)
	if perWrite <= s.record || now.After(s.recordExpires) {
		s.record = perWrite
		s.recordExpires = now.Add(recordLifetime)
	}
}

// updatePing disregards a single ping that a busy process has been slow to notice.
func (s *speed) updatePing(ping time.Duration) {
	s.roundTrip = min(cmp.Or(s.ping, ping), ping)
	s.ping = ping
}

func (s *speed) updatePerWrite(perWrite time.Duration, now time.Time) {
	s.perWrite = perWrite
	if now.Before(s.recordExpires) {
		s.perWrite = min(perWrite, s.record)
	}
}

func (s speed) isRough() bool { return !s.timed.start.IsZero() }

// minBatch returns the size from which an atomic batch that takes writeTime per message is faster.
func (s speed) minBatch(writeTime time.Duration) int {
	saved := s.perWrite - writeTime
	if saved <= 0 {
		return math.MaxInt
	}
	return max(batchCost, int(batchTime/saved))
}

// favorsBatch reports whether a group of n is faster as an atomic batch. In doubt, a needless batch is the smaller loss.
func (s speed) favorsBatch(n int, writeTime time.Duration) bool {
	if s.isDoubtful {
		s.perWrite = s.record
	}
	return n >= s.minBatch(writeTime)
}

// needsSample reports whether a group of n has to begin with a pipelined sample. A group that is pipelined anyway measures
// itself.
func (s speed) needsSample(n int, writeTime time.Duration, now time.Time) bool {
	isUnknown := s.expires.IsZero() || s.isRough()
	isOutdated := s.isDoubtful || now.After(s.expires)
	return isUnknown || (isOutdated && s.favorsBatch(n, writeTime))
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

	size := s.minBatch(concurrentWriteTime)
	if size > flight.MaxGroupSize {
		return p, false
	}

	// This is the bandwidth-delay product. The margin covers jitter, and the time that a batch takes per message.
	inTransit := int(s.roundTrip/s.perWrite) * 5 / 4
	p.Busy = max(busyWrites, inTransit)
	p.MinSize = max(sampleSize, size+inTransit)
	return p, p.MinSize <= flight.MaxGroupSize
}

package queue

import (
	"errors"
	"sync/atomic"
	"time"
)

const (
	maxPurgeDelay   = 30 * time.Second // from an ack to its purge
	purgeThreshold  = 5000             // the acknowledged weight that forces a purge; half a mailbox
	purgeRetryDelay = time.Second      // after a failed or deferred purge
	// purgeSpacing is the extra delay for each other purge that is pending on the node. The server visits every consumer
	// of the stream for each purge, so one purge per kind and second would cost it the square of the number of kinds.
	purgeSpacing = 30 * time.Millisecond
	// releaseGrace is how long after a release its messages may still enter the server's redelivery queue.
	releaseGrace         = missedReleaseDelay + tickInterval
	maxPurgeDeferrals    = 30 // consecutive purges deferred for lack of a free slot
	maxDeferralsWhenFull = 3  // the same while due messages wait for space
)

// purgeTimer decides when a puller purges. It has no clock of its own: callers pass the time.
//
// It also keeps purges from undoing a release. A purge clears the server's redelivery queue (see purgeAcked), which a
// release fills. So no regular purge starts during releaseGrace, and a release that overlaps a purge is repeated.
type purgeTimer struct {
	armed *atomic.Int32 // how many of the node's timers have a dueAt; nil if this is the only timer

	running   bool
	dueAt     time.Time // zero if there is nothing to purge
	total     int       // the weight acknowledged so far: see weightOf
	handled   int       // the weight acknowledged since the last purge began
	purging   int       // the weight that the running purge covers
	deferrals int       // consecutive purges that returned errNoFreeSlot

	holdUntil  time.Time // the end of the latest release's grace period
	unanswered bool      // whether a purge may still be on its way to the server
	overlapped bool      // whether a release happened while unanswered was set
}

// weightOf returns the weight of a message: 1, plus 1 per 4 KiB of payload.
func weightOf(size int) int { return 1 + size>>12 }

// addHandled adds acknowledged weight. The first ack after a purge arms the timer, so an idle node sends nothing. The
// delay is one second per node that shares the consumer, which keeps the cluster at about one purge per second. The
// responsible node always waits one second, or a large cluster that starts a backlog together would free no space until
// all of its timers fire.
func (s *purgeTimer) addHandled(n int, share func() (nodes int, mine bool), now time.Time) {
	s.total += n
	s.handled += n
	if s.dueAt.IsZero() {
		nodes, mine := share()
		if mine {
			nodes = 1
		}
		s.arm(now, time.Duration(nodes)*time.Second)
	}
}

// arm sets dueAt, which must be zero. The delay grows with the node's other pending purges; see purgeSpacing.
func (s *purgeTimer) arm(now time.Time, delay time.Duration) {
	if s.armed != nil {
		delay += time.Duration(s.armed.Add(1)-1) * purgeSpacing
	}
	s.dueAt = now.Add(min(delay, maxPurgeDelay))
}

// noteRelease records that some node has released the consumer's in-flight messages.
func (s *purgeTimer) noteRelease(now time.Time) {
	s.holdUntil = now.Add(releaseGrace)
	s.overlapped = s.overlapped || s.unanswered
}

// needsTicks reports whether there is something to purge.
func (s *purgeTimer) needsTicks() bool { return !s.dueAt.IsZero() }

// isDue reports whether a purge should start now.
func (s *purgeTimer) isDue(now time.Time) bool {
	isTime := now.After(s.dueAt) && now.After(s.holdUntil)
	isNeeded := isTime || s.handled >= purgeThreshold
	return !s.running && !s.dueAt.IsZero() && isNeeded
}

// beginPurge records the start of a purge, and reports whether it must go ahead even without a free slot.
func (s *purgeTimer) beginPurge(isDestinationFull bool) (force bool) {
	maxDeferrals := maxPurgeDeferrals
	if isDestinationFull {
		maxDeferrals = maxDeferralsWhenFull
	}
	force = s.handled >= purgeThreshold || s.deferrals >= maxDeferrals

	s.running = true
	s.purging = s.handled
	s.handled = 0
	s.dueAt = time.Time{}
	s.unanswered = true
	if s.armed != nil {
		s.armed.Add(-1)
	}
	return force
}

// endPurge records the result of a purge, and arms the timer again if the purge failed. It reports whether a release
// must be repeated. A purge that timed out may still arrive, so that decision waits for the next answer.
func (s *purgeTimer) endPurge(err error, now time.Time) (releaseAgain bool) {
	s.running = false
	if errors.Is(err, errNoFreeSlot) {
		s.handled += s.purging
		s.deferrals++
	} else {
		s.deferrals = 0
	}
	if err != nil && s.dueAt.IsZero() {
		s.arm(now, purgeRetryDelay)
	}
	if err == nil || errors.Is(err, errNoFreeSlot) {
		releaseAgain = s.overlapped
		s.unanswered, s.overlapped = false, false
	}
	return releaseAgain
}

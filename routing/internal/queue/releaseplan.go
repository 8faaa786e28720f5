package queue

import (
	"math/rand/v2"
	"time"
)

// releaseEffectDelay is how long a release takes from its naks until its messages are redelivered.
const releaseEffectDelay = missedReleaseDelay - missedReleaseDelay/claimShare + extendAgainDelay

// releasePlan decides when the responsible node makes a release that some node has requested. It waits for at least a tick
// to coalesce requests, and lets the previous release take effect first. Each release restarts the shortened deadlines, so
// releases in quick succession would never take effect. Callers pass the time.
type releasePlan struct {
	startAt      time.Time   // when the next release starts, or zero
	takesEffect  time.Time   // when the deadlines that the last release of any node has shortened pass
	stoppedPulls []time.Time // when the pull requests that nodes have given up expire, in order
}

// newReleasePlan assumes that another node has just made a release, because a new process cannot know.
func newReleasePlan(now time.Time) releasePlan {
	return releasePlan{takesEffect: now.Add(releaseEffectDelay)}
}

func (r *releasePlan) isScheduled() bool { return !r.startAt.IsZero() }

// schedule plans a release, or postpones the one that is planned.
func (r *releasePlan) schedule(now time.Time) {
	r.startAt = now.Add(max(r.takesEffect.Sub(now), tickInterval))
}

// begin reports whether to start the release now. Until end, the time at which it takes effect is only an estimate.
func (r *releasePlan) begin(now time.Time) bool {
	if !isDue(r.startAt, now) {
		return false
	}

	r.startAt = time.Time{}
	r.takesEffect = now.Add(2 * missedReleaseDelay)
	return true
}

// end records that this node's release has succeeded.
func (r *releasePlan) end(takesEffect, now time.Time) {
	r.takesEffect = takesEffect
	if r.isScheduled() {
		r.schedule(now)
	}
}

// noteRelease records that some node has just made a release. Every node keeps track of that, because the responsibility
// moves during a rolling deploy, and two nodes have it while their views differ.
//
// A scheduled release waits for that one. When a node dies with its server, the release after the election would otherwise
// replace releaseDelay with missedReleaseDelay.
func (r *releasePlan) noteRelease(now time.Time) {
	r.takesEffect = now.Add(max(r.takesEffect.Sub(now), releaseEffectDelay))
	if r.isScheduled() {
		r.schedule(now)
	}
}

// noteStoppedPulls records that some node has given up its pull requests.
func (r *releasePlan) noteStoppedPulls(now time.Time) {
	r.stoppedPulls = append(r.stoppedPulls, now.Add(pullExpiry))
}

// takeExpiredPulls reports whether a release must be repeated, because the pull requests that a node has given up have
// expired. The server serves them for as long as anyone subscribes to their inbox, which a subscriber to ">" does.
func (r *releasePlan) takeExpiredPulls(now time.Time) (haveExpired bool) {
	for len(r.stoppedPulls) > 0 && now.After(r.stoppedPulls[0]) {
		r.stoppedPulls = r.stoppedPulls[1:]
		haveExpired = true
	}
	return haveExpired
}

// needsTicks reports whether takeExpiredPulls has something to wait for.
func (r *releasePlan) needsTicks() bool { return len(r.stoppedPulls) > 0 }

// releaseRequest decides when a puller requests a release after a reconnect. Every node receives each request, so after
// a server restart their number would be quadratic in the nodes. A node in a large cluster therefore waits a random
// number of ticks, and sends nothing if it sees another node's request first.
type releaseRequest struct {
	covered   uint64 // the connection's reconnect count when a request was last sent or seen
	ticksLeft int
}

// plan starts the wait after a reconnect.
func (r *releaseRequest) plan(nodes int) {
	const nodesPerTick = 25
	r.ticksLeft = rand.N(1 + nodes/nodesPerTick)
}

// tick reports whether to send a request now, given the connection's reconnect count.
func (r *releaseRequest) tick(reconnects uint64) bool {
	if r.covered >= reconnects {
		return false
	}

	r.ticksLeft--
	if r.ticksLeft >= 0 {
		return false
	}
	r.covered = reconnects
	return true
}

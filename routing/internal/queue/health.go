package queue

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

const (
	// toleratedRefusals is how many consecutive pull requests the server may refuse before that is reported. The first refusal
	// is how a puller learns of max_request_batch, because the repair that follows reads the consumer's configuration.
	toleratedRefusals = 2
	// silencesPerLookup is how many unanswered pull requests share a lookup in the outage of a large cluster, which explains them.
	silencesPerLookup = 4
	// minRepairDelay is the least time between pull requests to a consumer without a leader.
	minRepairDelay = 50 * time.Millisecond
)

// pullHealth knows whether a consumer serves the pull requests of this node, and decides what to do if it does not. Only a
// served request clears a problem. Other goroutines may call isServed, isSilent and findRefusal.
type pullHealth struct {
	unanswered  atomic.Int32          // consecutive requests without a reply
	isRepairing atomic.Bool           // whether the consumer has needed a repair since it last served a request
	refusal     atomic.Pointer[error] // set while refusals exceeds toleratedRefusals

	refusals  int  // consecutive requests that have exceeded a limit of the consumer
	hasLeader bool // whether the consumer has answered the lookup after the last unanswered request
	repairs   natsio.Retries
}

// newRepairBackoff returns the backoff between the repairs of a consumer. Its cap grows with the number of kinds, because each
// has a puller, and together they must not flood a server that is electing a leader.
func newRepairBackoff(kinds int) natsio.Retries {
	limit := min(4*minRepairDelay+time.Duration(kinds)*10*time.Millisecond, pullExpiry/2)
	return natsio.Retries{First: minRepairDelay, Max: limit}
}

// noteServed records that the consumer has accepted a request.
func (h *pullHealth) noteServed() {
	h.unanswered.Store(0)
	h.isRepairing.Store(false)
	h.refusal.Store(nil)
	h.refusals = 0
	h.repairs.Reset()
}

// noteFailure records a reply that the consumer is unavailable or refuses the request.
func (h *pullHealth) noteFailure() { h.unanswered.Store(0) }

// noteRefusal counts a refused request. It returns true once if the puller evidently cannot adapt to the limit.
func (h *pullHealth) noteRefusal(reason error) (mustReport bool) {
	h.refusals++
	if h.refusals != toleratedRefusals+1 {
		return false
	}
	h.refusal.Store(&reason)
	return true
}

// noteSilence records an unanswered request, and returns what to do about it.
//
// If the consumer answers lookups meanwhile, the server may have rejected the subscription, so the next pull has to subscribe
// again. An outage must not have that effect: whenever a wildcard subscription ends, the server scans all unanswered API
// requests of the account. The lookup is needed because a subscriber to a wildcard suppresses the status that the consumer
// is missing.
func (h *pullHealth) noteSilence(isLongOutage bool) (resubscribe, lookUp bool) {
	unanswered := h.unanswered.Add(1)
	resubscribe = unanswered > 1 && h.hasLeader
	lookUp = unanswered%silencesPerLookup == 0 || !isLongOutage
	h.hasLeader = false
	return resubscribe, lookUp
}

// noteLookup records the result of the lookup that noteSilence has asked for.
func (h *pullHealth) noteLookup(err error) { h.hasLeader = err == nil }

// beginRepair records that the consumer needs a repair, and returns the backoff before the next request.
func (h *pullHealth) beginRepair(ctx context.Context) time.Duration {
	h.isRepairing.Store(true)
	return h.repairs.Next(ctx)
}

// isServed reports whether the consumer has served the latest request. Only another request can change that.
func (h *pullHealth) isServed() bool { return h.unanswered.Load() == 0 && !h.isRepairing.Load() }

// isSilent reports whether more requests have gone unanswered than an election explains.
func (h *pullHealth) isSilent() bool { return h.unanswered.Load() > 1 }

// findRefusal returns the limit to which the puller cannot adapt, or nil.
func (h *pullHealth) findRefusal() error {
	if reason := h.refusal.Load(); reason != nil {
		return *reason
	}
	return nil
}

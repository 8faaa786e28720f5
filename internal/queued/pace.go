package queued

import (
	"context"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// While the cluster is busy, the searches of a node read for one part in paceFactor of the time, apart from a burst
	// that covers the first page of a listing.
	paceFactor = 8
	paceBurst  = 200 * time.Millisecond

	// idleAfter is how long the streams must not change for the cluster to count as idle. Busy nodes purge every second.
	idleAfter = 1500 * time.Millisecond
)

// pacer is a token bucket of reading time.
type pacer struct {
	mu     sync.Mutex
	fullAt time.Time
}

// charge takes the tokens for a read, and returns how long to wait before the next one. The cap keeps a NATS outage
// from delaying the reads after it.
func (p *pacer) charge(worked time.Duration, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	debt := max(p.fullAt.Sub(now), -worked) + paceFactor*min(worked, paceBurst)
	p.fullAt = now.Add(debt)
	return debt - paceFactor*paceBurst
}

// loadProbe tells whether the cluster is handling messages, from the changes of its streams.
type loadProbe struct {
	state             [2]uint64 // the sums of the message counts and of the last sequences
	probed, changedAt time.Time
}

// pace waits after a read that took the given time, if the cluster needs the capacity.
func (s *scan) pace(ctx context.Context, worked time.Duration) {
	if s.load.probed.Sub(s.load.changedAt) < idleAfter {
		delay := s.pacer.charge(worked, time.Now())
		if delay <= 0 || !streams.Wait(ctx, delay) {
			return
		}
	}
	if time.Since(s.load.probed) < idleAfter/3 {
		return
	}
	var state [2]uint64
	for _, stream := range []wire.Stream{wire.Work, wire.Mail, wire.Keys, wire.Lanes} {
		if info, err := streams.Describe(ctx, s.JS, s.Cluster.Stream(stream)); err == nil {
			state[0], state[1] = state[0]+info.State.Msgs, state[1]+info.State.LastSeq
		}
	}
	if s.load.probed = time.Now(); state != s.load.state {
		s.load.state, s.load.changedAt = state, s.load.probed
	}
}

package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// While the cluster is busy, the searches of a node work for at most one part in paceFactor of the time, apart from
	// a burst that suffices for a search by the index.
	paceFactor = 8
	paceBurst  = 300 * time.Millisecond

	loadProbeInterval = time.Second
)

// pacer is a token bucket of search time, in the form of the generic cell rate algorithm.
type pacer struct {
	mu   sync.Mutex
	full time.Time // when the bucket is full again
}

// delay returns how long a search has to wait for tokens.
func (p *pacer) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.full), 0) - paceFactor*paceBurst
}

// charge takes the tokens for a round of requests. The cap keeps an outage from delaying the searches that follow it.
func (p *pacer) charge(worked time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if began := time.Now().Add(-worked); p.full.Before(began) {
		p.full = began
	}
	p.full = p.full.Add(paceFactor * min(worked, paceBurst))
}

// pace calls work, after a delay if the searches of this node have used up their time and the cluster is busy.
func (q *search) pace(ctx context.Context, work func() error) error {
	p := &q.indexer().pacer
	if delay := p.delay(); delay > 0 {
		if !q.isClusterBusy(ctx) {
			return work()
		}
		if !streams.Wait(ctx, delay) {
			return ctx.Err()
		}
	}
	begin := time.Now()
	err := work()
	p.charge(time.Since(begin))
	return err
}

// loadProbe remembers what a search has last seen of the cluster's activity.
type loadProbe struct {
	at     time.Time
	busy   bool
	stored uint64 // messages in the probed streams
}

// isClusterBusy reports whether jobs or messages have recently been stored or removed. If it cannot tell, they have.
func (q *search) isClusterBusy(ctx context.Context) bool {
	if time.Since(q.load.at) < loadProbeInterval {
		return q.load.busy
	}
	probe := loadProbe{at: time.Now()}
	for _, stream := range []wire.Stream{wire.Jobs, wire.Work, wire.Keys, wire.Mail} {
		info, err := q.readStreamInfo(ctx, stream)
		if probe.busy = probe.busy || err != nil || info.TimeStamp.Sub(info.State.LastTime) < loadProbeInterval; err == nil {
			probe.stored += info.State.Msgs
		}
	}
	probe.busy = probe.busy || !q.load.at.IsZero() && probe.stored != q.load.stored
	q.load = probe
	return probe.busy
}

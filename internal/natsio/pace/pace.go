// Package pace slows down the searches of a node while the cluster is busy, so that handlers keep their throughput.
package pace

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// While the cluster is busy, searches read for one part in factor of the time, apart from a burst that covers the
	// first page of a listing.
	factor = 8
	burst  = 300 * time.Millisecond

	// idleAfter is how long the queues must not change for the cluster to count as idle. Busy nodes purge every second.
	idleAfter     = 1500 * time.Millisecond
	probeInterval = idleAfter / 3
	probeTimeout  = time.Second
)

// Pacer is a token bucket of reading time. The zero value is ready to use, and it is safe for concurrent use.
type Pacer struct {
	mu     sync.Mutex
	fullAt time.Time // when the bucket is full again
	load   load
}

// load is what a probe has seen of the cluster's queues.
type load struct {
	probedAt, changedAt time.Time
	stored              uint64 // the number of messages
}

// Charge takes the tokens for a read that has just finished. A cap keeps a NATS outage from delaying later reads.
func (p *Pacer) Charge(worked time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.fullAt = now.Add(max(p.fullAt.Sub(now), -worked) + factor*min(worked, burst))
}

// Wait blocks until the bucket has tokens or ctx is done. It does not wait if the cluster is idle.
func (p *Pacer) Wait(ctx context.Context, js jetstream.JetStream, c wire.Cluster) {
	p.mu.Lock()
	readyAt, seen := p.fullAt.Add(-factor*burst), p.load
	p.mu.Unlock()
	if !readyAt.After(time.Now()) {
		return
	}
	if time.Since(seen.probedAt) >= probeInterval {
		seen = probeLoad(ctx, js, c, seen)
	}
	idle := seen.probedAt.Sub(seen.changedAt) >= idleAfter
	p.mu.Lock()
	if p.load = seen; idle { // Reading an idle cluster leaves no debt.
		p.fullAt = time.Now().Add(factor * burst)
	}
	p.mu.Unlock()
	if !idle {
		natsio.Sleep(ctx, time.Until(readyAt))
	}
}

// probeLoad finds out when messages were last stored or removed. Removals show only as a changed count, so the first
// probe assumes that a backlog is being drained. A stream that does not answer counts as busy.
func probeLoad(ctx context.Context, js jetstream.JetStream, c wire.Cluster, last load) load {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	streams := []wire.Stream{wire.Work, wire.Mail, wire.Keys, wire.Lanes}
	infos := make([]*jetstream.StreamInfo, len(streams))
	errs := make([]error, len(streams))
	var probes sync.WaitGroup
	for i, stream := range streams { // On a slow link, sequential requests would exceed the timeout.
		probes.Go(func() { infos[i], errs[i] = read.PeekInfo(ctx, js, c.Stream(stream)) })
	}
	probes.Wait()
	var stored uint64
	quiet := min(time.Since(last.changedAt), idleAfter)
	for i, info := range infos {
		if errs[i] == nil {
			stored += info.State.Msgs
			quiet = min(quiet, info.TimeStamp.Sub(info.State.LastTime))
		} else if !errors.Is(errs[i], jetstream.ErrStreamNotFound) {
			quiet = 0
		}
	}
	if stored != last.stored {
		quiet = 0
	}
	now := time.Now()
	return load{probedAt: now, changedAt: now.Add(-quiet), stored: stored}
}

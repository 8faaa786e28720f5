package topics

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/streams"
)

const (
	pollInterval  = 500 * time.Millisecond
	topicsPerPoll = 500 // topics per request; the server refuses more than 1,024
)

// runPoller looks for messages that were not republished. It runs until Close.
func (t *Topics) runPoller() {
	reconnected := t.nc.StatusChanged(nats.CONNECTED)
	defer t.nc.RemoveStatusListener(reconnected)
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()
	newest := uint64(0) // the highest sequence number seen so far
	for t.ctx.Err() == nil {
		select {
		case <-ticks.C:
		case <-reconnected:
		case <-t.ctx.Done():
		}
		t.mu.Lock()
		t.newest = newest
		all := slices.Collect(maps.Values(t.followed))
		t.mu.Unlock()
		for some := range slices.Chunk(all, topicsPerPoll) {
			_ = requestWithRetry(t.ctx, func(ctx context.Context) error {
				last, err := t.pollTopics(ctx, some)
				newest = max(newest, last)
				return err // The followers run into a permanent error themselves.
			})
		}
	}
}

// pollTopics fetches the last message of each topic, and returns the highest sequence number among them. A replica may
// lag, but it stores messages in order, so its reply is complete up to that number.
func (t *Topics) pollTopics(ctx context.Context, some []*topic) (newest uint64, err error) {
	q := streams.Query{Seq: math.MaxUint64, Batch: len(some)}
	for _, f := range some {
		q.Seq = min(q.Seq, f.polled+1)
		q.MultiLast = append(q.MultiLast, f.subject)
	}
	found, err := streams.Page(ctx, t.nc, t.stream, q)
	if err != nil {
		return 0, err
	}
	latest := map[string]uint64{}
	for _, m := range found {
		latest[m.Subject], newest = m.Seq, m.Seq
	}
	for _, f := range some {
		f.polled = max(f.polled, newest)
		f.mu.Lock()
		f.recordContact()
		f.advanceLatest(latest[f.subject])
		f.mu.Unlock()
	}
	return newest, nil
}

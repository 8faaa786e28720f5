package topics

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
)

const (
	pollInterval  = 500 * time.Millisecond
	topicsPerPoll = 500 // topics per request; the server refuses more than 1,024
	probeFrom     = 16  // From this many topics on, a round first checks whether the stream has been idle.
)

// runPoller looks for messages that were not republished. It runs until Close.
func (t *Topics) runPoller() {
	reconnected := t.nc.StatusChanged(nats.CONNECTED)
	defer t.nc.RemoveStatusListener(reconnected)
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()
	newest := uint64(0) // the highest sequence number seen so far
	var probe read.ActivityProbe
	permit := make(chan struct{}, 1) // The poll does not queue behind the followers, or a crowd would look like an outage.
	for t.ctx.Err() == nil {
		select {
		case <-ticks.C:
		case <-reconnected:
		case <-t.ctx.Done():
		}
		t.mu.Lock()
		all := slices.Collect(maps.Values(t.followed))
		if restartReplaced(all) || len(all) == 0 {
			newest, probe = 0, read.ActivityProbe{} // The numbers may belong to a stream that has been replaced.
		}
		t.newest = newest
		t.mu.Unlock()
		if len(all) >= probeFrom && t.isIdle(&probe, all) {
			continue
		}
		for some := range slices.Chunk(all, topicsPerPoll) {
			// Every page covers at least one topic, so this bound suffices for the messages stored before the round.
			for pages, more := 0, true; more && pages < len(some); pages++ {
				_ = t.retryWithPermits(t.ctx, permit, func(ctx context.Context) (err error) {
					var last uint64
					last, more, err = t.pollTopics(ctx, some)
					newest = max(newest, last)
					return err // The followers run into a permanent error themselves.
				})
			}
		}
	}
}

// isIdle reports whether the round can be skipped because the stream has no new messages.
func (t *Topics) isIdle(probe *read.ActivityProbe, all []*topic) bool {
	ctx, cancel := context.WithTimeout(t.ctx, minRequestTimeout)
	defer cancel()
	if active, err := probe.ShouldPoll(ctx, t.nc, t.stream); active || err != nil {
		return false
	}
	for _, f := range all {
		f.mu.Lock()
		f.recordContact()
		f.mu.Unlock()
	}
	return true
}

// restartReplaced makes the poll start over for the topics whose stream was replaced, and reports whether there are
// any.
func restartReplaced(all []*topic) (found bool) {
	for _, f := range all {
		if epoch := f.endPosition().epoch; epoch != f.polledEpoch {
			f.polled, f.polledEpoch, found = 0, epoch, true
		}
	}
	return found
}

// pollTopics fetches the last message of each topic, oldest first, and returns the highest sequence number among them.
// A replica may lag, but it stores messages in order, so its reply is complete up to that number. If more is set, the
// reply was cut off at pageBytes; without that limit, it could overflow the connection's buffer on the server.
func (t *Topics) pollTopics(ctx context.Context, some []*topic) (newest uint64, more bool, err error) {
	q := read.Query{Seq: math.MaxUint64, Batch: len(some), MaxBytes: pageBytes}
	for _, f := range some {
		q.Seq = min(q.Seq, f.polled+1)
		q.MultiLast = append(q.MultiLast, f.subject)
	}
	found, err := read.PeekPage(ctx, t.nc, t.stream, q)
	if err != nil {
		return 0, false, err
	}
	latest := map[string]read.Message{}
	for _, m := range found {
		latest[m.Subject], newest = m, m.Seq
		more = m.Pending() > 0
	}
	for _, f := range some {
		f.polled = max(f.polled, newest)
		f.mu.Lock()
		f.recordContact()
		f.advanceLatest(latest[f.subject])
		f.mu.Unlock()
	}
	return newest, more, nil
}

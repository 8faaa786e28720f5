package state

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// changeFeed is what all watchers of a bucket on one node share: a subscription, and the rhythm and the result
// of polling.
type changeFeed struct {
	opened    time.Time
	subscribe sync.Once
	sub       *nats.Subscription
	subErr    error
	polled    atomic.Pointer[polledInfo]

	mu      sync.Mutex
	changed chan struct{} // closed at the next notification; nil if no watcher has asked for it
}

type polledInfo struct {
	*jetstream.StreamInfo
	at time.Time
}

// openFeed subscribes to the bucket's change notifications until stop is called, which is required even after an error.
func (b *bucket) openFeed() (f *changeFeed, stop func(), err error) {
	f, release := b.requests.feed.Acquire(struct{}{}, func() *changeFeed { return &changeFeed{opened: time.Now()} })
	f.subscribe.Do(func() { f.sub, f.subErr = b.nc.Subscribe(b.feed+">", f.handleNotification) })
	return f, func() {
		if release() && f.subErr == nil {
			_ = f.sub.Unsubscribe() // This fails only if the connection is closed.
		}
	}, f.subErr
}

func (f *changeFeed) handleNotification(*nats.Msg) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// nextChange returns a channel that is closed at the next notification.
func (f *changeFeed) nextChange() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.changed
}

// nextPoll returns when the watchers poll next. They all do so at the same moment, which lets them share the request.
func (f *changeFeed) nextPoll() time.Time {
	return f.opened.Add(time.Since(f.opened).Truncate(pollInterval) + pollInterval)
}

// pollInfo returns the state of the bucket's stream. It reuses what another watcher has just read, if that includes
// the given revision.
func (f *changeFeed) pollInfo(ctx context.Context, b *bucket, revision uint64) (*jetstream.StreamInfo, error) {
	if p := f.polled.Load(); p != nil && time.Since(p.at) < pollInterval/2 && p.State.LastSeq >= revision {
		return p.StreamInfo, nil
	}
	info, err := b.readInfo(ctx)
	if err == nil {
		f.polled.Store(&polledInfo{info, time.Now()})
	}
	return info, err
}

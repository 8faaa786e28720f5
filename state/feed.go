package state

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// changeFeed is what all watchers of a bucket on one node share: a subscription, and the rhythm and the result
// of polling.
type changeFeed struct {
	opened    time.Time
	subject   string // the prefix of the subjects of notifications
	subscribe sync.Once
	sub       *nats.Subscription
	subErr    error
	polled    atomic.Pointer[polledInfo]

	mu      sync.Mutex
	signals map[string]*changeSignal // by the stem of a scope
	// Every sequence from firstSeen to lastSeen has had a notification.
	firstSeen, lastSeen uint64
}

// changeSignal wakes the watchers of the keys that start with one stem.
type changeSignal struct {
	watchers int
	changed  chan struct{} // closed at the next notification; nil if no watcher has asked for it
}

type polledInfo struct {
	*bucketInfo
	at time.Time
}

// openFeed subscribes to the notifications for the keys that start with stem until stop is called, which is required even
// after an error.
func (b *bucket) openFeed(stem string) (f *changeFeed, stop func(), err error) {
	f, release := b.shared.feed.Acquire(struct{}{}, func() *changeFeed {
		return &changeFeed{opened: time.Now(), subject: b.feed, signals: map[string]*changeSignal{}}
	})
	f.addWatchers(stem, 1)
	f.subscribe.Do(func() { f.sub, f.subErr = b.nc.Subscribe(b.feed+">", f.handleNotification) })

	return f, func() {
		f.addWatchers(stem, -1)
		if release() && f.subErr == nil {
			_ = f.sub.Unsubscribe() // This fails only if the connection is closed.
		}
	}, f.subErr
}

func (f *changeFeed) addWatchers(stem string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.signals[stem] == nil {
		f.signals[stem] = &changeSignal{}
	}
	f.signals[stem].watchers += n
	if f.signals[stem].watchers == 0 {
		delete(f.signals, stem)
	}
}

func (f *changeFeed) handleNotification(m *nats.Msg) {
	key := wire.Unescape(strings.TrimPrefix(m.Subject, f.subject))
	seq, _ := strconv.ParseUint(m.Header.Get(jetstream.SequenceHeader), 10, 64) // An invalid one counts as a gap.

	f.mu.Lock()
	defer f.mu.Unlock()

	if seq != f.lastSeen+1 {
		f.firstSeen = seq
	}
	f.lastSeen = seq

	f.signals[""].wake()
	for i := range len(key) {
		if key[i] == '.' {
			f.signals[key[:i+1]].wake()
		}
	}
}

func (s *changeSignal) wake() {
	if s != nil && s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// nextChange returns a channel that is closed at the next notification for a key that starts with stem.
func (f *changeFeed) nextChange(stem string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()

	s := f.signals[stem]
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// hasAnnounced reports whether every sequence from first to last has had a notification.
func (f *changeFeed) hasAnnounced(first, last uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.firstSeen <= first && last <= f.lastSeen
}

// endsAt reports whether the latest notification was that of a sequence.
func (f *changeFeed) endsAt(seq uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.lastSeen == seq
}

// nextPoll returns when the watchers poll next. They all do so at the same moment, which lets them share the request.
func (f *changeFeed) nextPoll() time.Time {
	return f.opened.Add(time.Since(f.opened).Truncate(pollInterval) + pollInterval)
}

// pollInfo returns the state of the bucket's stream. It reuses what another watcher has just read, if that includes
// the given revision.
func (f *changeFeed) pollInfo(ctx context.Context, b *bucket, revision uint64) (*bucketInfo, error) {
	if p := f.polled.Load(); p != nil && time.Since(p.at) < pollInterval/2 && p.State.LastSeq >= revision {
		return p.bucketInfo, nil
	}

	info, err := b.readInfo(ctx)
	if err == nil {
		f.polled.Store(&polledInfo{info, time.Now()})
	}
	return info, err
}

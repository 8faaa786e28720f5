package topics

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// leaderCheckInterval is how long a follower waits before it asks again whether the stream has reached its position.
const leaderCheckInterval = time.Second

// Start selects the messages that a follower receives.
type Start struct {
	Last   int     // start with the last Last messages
	Kind   string  // if not empty, Last counts only messages of this kind; the others are still yielded
	After  *uint64 // if not nil, start after this sequence number instead
	Stored bool    // stop after the messages that were stored before the call
}

// resolveStart returns the position just before a follower's first message. If the position that the follower asks for
// is lost, it returns the start of the topic and outcome.ErrRemoved.
func (t *Topics) resolveStart(ctx context.Context, f *topic, s Start) (at position, err error) {
	need := syncOnce
	if s.Stored {
		need = syncCurrent
	}
	if err := t.syncWithLeader(ctx, f, need); err != nil {
		return at, err
	}
	at.epoch = f.endPosition().epoch
	switch {
	case s.After != nil:
		if err = t.checkPosition(ctx, f, *s.After); err == nil {
			at.seq = *s.After
		}
	default:
		at.seq, err = t.seeks.Do(ctx, seekKey{f, s}, func() (uint64, error) {
			if s.Kind != "" && s.Last > 0 {
				return t.seekBeforeLastOfKind(ctx, f, s)
			}
			return t.seekBeforeLast(ctx, f, s.Last, s.Stored)
		})
	}
	return at, err
}

// seekKey identifies the followers that can share the search for their start.
type seekKey struct {
	topic *topic
	start Start
}

// checkPosition returns outcome.ErrRemoved if seq lies beyond the topic's last message. Then either that message was
// evicted along with an unknown number of later ones, or the stream was restored to an earlier state. Gaps before the
// last message are detected when the follower reads.
//
// The follower may also come from a replica that has applied a message before the leader has. A replicated stream that
// has not reached seq therefore counts as restored only in the second check.
func (t *Topics) checkPosition(ctx context.Context, f *topic, seq uint64) error {
	for again := false; seq > f.endPosition().seq; again = true {
		info, err := t.infos.Do(ctx, struct{}{}, func() (info *jetstream.StreamInfo, err error) {
			err = t.requestWithRetry(ctx, func(ctx context.Context) (err error) {
				info, err = t.readInfo(ctx)
				return err
			})
			return info, err
		})
		if err == nil {
			err = t.syncWithLeader(ctx, f, syncCurrent)
		}
		switch {
		case err != nil || seq <= f.endPosition().seq:
			return err
		case info.State.LastSeq >= seq, info.Config.Replicas <= 1, again:
			return outcome.ErrRemoved
		case !natsio.Sleep(ctx, leaderCheckInterval):
			return context.Cause(ctx)
		}
	}
	return nil
}

// syncMode says how well a follower needs to know the end of its topic.
type syncMode int

const (
	syncOnce    syncMode = iota // One answer per topic suffices, because the feed and the poll report later messages.
	syncRecent                  // The leader is asked again, but need not prove that it has no successor.
	syncCurrent                 // The answer includes every message that was stored before the call.
)

// syncWithLeader asks the stream leader for the topic's last message.
func (t *Topics) syncWithLeader(ctx context.Context, f *topic, mode syncMode) error {
	if mode == syncRecent {
		ctx = read.AllowRecent(ctx)
	}
	if err := t.checkDirectGets(ctx, f); err != nil {
		return err
	}
	_, err := t.syncs.Do(ctx, syncKey{f, mode}, func() (none struct{}, err error) {
		f.mu.Lock()
		synced := f.synced
		f.mu.Unlock()
		if synced && mode == syncOnce {
			return none, nil
		}
		return none, t.requestWithRetry(ctx, func(ctx context.Context) error { return t.fetchLatest(ctx, f) })
	})
	return err
}

// syncKey identifies the followers that can share a call of syncWithLeader.
type syncKey struct {
	topic *topic
	mode  syncMode
}

// fetchLatest asks the stream leader for the topic's last message and records it.
func (t *Topics) fetchLatest(ctx context.Context, f *topic) error {
	last, _, err := read.Last(ctx, t.nc, t.stream, f.subject)
	if err == nil {
		err = access.SubscribeDenied(t.nc, f.feed) // A refusal arrives before the reply above.
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.synced = true
	f.resetIfReplaced(last)
	f.advanceLatest(last)
	return nil
}

// checkDirectGets verifies once per node that the NATS user may use direct gets. A follower that only waits for new
// messages would otherwise not notice that the poll fails.
func (t *Topics) checkDirectGets(ctx context.Context, f *topic) error {
	if t.mayGetDirect.Load() {
		return nil
	}
	_, err := t.directChecks.Do(ctx, struct{}{}, func() (none struct{}, err error) {
		err = t.requestWithRetry(ctx, func(ctx context.Context) error {
			_, err := read.PeekPage(ctx, t.nc, t.stream, read.Query{Seq: math.MaxInt64, NextBySubj: f.subject, Batch: 1})
			return err
		})
		t.mayGetDirect.Store(err == nil)
		return none, err
	})
	return err
}

// seekBeforeLastOfKind returns the sequence number of the message before the last n of a kind. The server cannot filter
// by a header, so this reads the topic backwards in windows of growing size.
func (t *Topics) seekBeforeLastOfKind(ctx context.Context, f *topic, s Start) (uint64, error) {
	n, kind := s.Last, s.Kind
	var before []uint64 // for each message of the kind so far, the sequence number of its predecessor
	end := f.endPosition()
	for window := min(n, math.MaxInt32); ; window = 4 * min(window, math.MaxInt32/4) {
		from, err := t.seekBeforeLast(ctx, f, window, s.Stored)
		if err != nil {
			return 0, err
		}
		var found []uint64
		for at := (position{seq: from, epoch: end.epoch}); at.seq < end.seq && at.epoch == end.epoch; {
			some, err := t.nextMessages(ctx, f, &at)
			if err != nil && !errors.Is(err, outcome.ErrRemoved) {
				return 0, err
			}
			for _, m := range some {
				if m.Seq <= end.seq && m.Header.Get(wire.HeaderKind) == kind {
					found = append(found, at.seq)
				}
				at.seq = m.Seq
			}
		}
		if before = append(found, before...); len(before) >= n {
			return before[len(before)-n], nil
		}
		if from == 0 {
			return 0, nil
		}
		end.seq = min(end.seq, from)
	}
}

// seekInCache returns the sequence number of the message before the last n, if that message is cached.
func (f *topic) seekInCache(n int) (seq uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := len(f.recent) - n - 1
	if i < 0 || f.last != f.latest {
		return 0, false
	}
	return f.recent[i].Seq, true
}

// seekBeforeLast returns the sequence number of the message before the last n. The server reports how many messages of
// a topic follow a given one, so this is an exponential search backwards followed by a binary search. isSynced says
// that the caller has just read the end of the topic.
func (t *Topics) seekBeforeLast(ctx context.Context, f *topic, n int, isSynced bool) (uint64, error) {
	if seq, ok := f.seekInCache(n); ok {
		return seq, nil
	}
	last := f.endPosition().seq
	if !isSynced {
		if err := t.requestWithRetry(ctx, func(ctx context.Context) error {
			m, _, err := read.Last(ctx, t.nc, t.stream, f.subject)
			last = m.Seq
			return err
		}); err != nil {
			return 0, err
		}
	}
	if n == 0 {
		return last, nil
	}
	// The wanted message has exactly n successors. Message low has more, and all messages from high on have fewer.
	low, high := uint64(0), last+1
	for back := min(uint64(n)+1, last); high > low+1; back = min(4*back, last) {
		from := last + 1 - back
		switch {
		case low > 0:
			from = max(from, low+(high-low)/2)
		case high <= last:
			// The topic may have too few messages. Sequence numbers begin at a timestamp, so the search would take over
			// 20 steps to find that out.
			from = 1
		}
		first, successors := uint64(0), 0
		if err := t.requestWithRetry(ctx, func(ctx context.Context) (err error) {
			first, successors, err = t.countFrom(ctx, f.subject, from)
			return err
		}); err != nil {
			return 0, err
		}
		switch {
		case successors > n:
			low = first
		case successors < n || first == 0:
			high = from
		default:
			return first, nil
		}
	}
	return low, nil
}

// countFrom returns the first message of a topic at or after from, and the number of messages that follow it.
func (t *Topics) countFrom(ctx context.Context, subject string, from uint64) (first uint64, successors int, err error) {
	n, m, err := read.Count(ctx, t.nc, t.stream, read.Query{Seq: from, NextBySubj: subject})
	return m.Seq, max(n-1, 0), err
}

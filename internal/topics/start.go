package topics

import (
	"context"
	"strconv"

	"github.com/catga/catga-go/internal/streams"
)

// Start selects the messages that a follower receives.
type Start struct {
	Last   int     // start with the last Last messages
	After  *uint64 // if not nil, start after this sequence number instead
	Stored bool    // stop after the messages that were stored before the call
}

// resolveStart returns the position just before a follower's first message.
func (t *Topics) resolveStart(ctx context.Context, f *topic, s Start) (at position, err error) {
	if _, err := t.syncWithLeader(ctx, f, s.Stored); err != nil {
		return at, err
	}
	if s.After != nil {
		return position{seq: *s.After}, nil
	}
	if seq, ok := f.seekInCache(s.Last); ok {
		return position{seq: seq}, nil
	}
	at.seq, err = t.seekBeforeLast(ctx, f.subject, s.Last)
	return at, err
}

// syncWithLeader asks the stream leader for the topic's last message and returns its sequence number. Unless force is
// set, it asks once per topic and returns 0 afterwards, because the feed and the poll report later messages shortly
// after they are stored.
func (t *Topics) syncWithLeader(ctx context.Context, f *topic, force bool) (seq uint64, err error) {
	f.mu.Lock()
	synced := f.synced
	f.mu.Unlock()
	if synced && !force {
		return 0, nil
	}
	err = requestWithRetry(ctx, func(ctx context.Context) error {
		last, _, err := streams.Get(ctx, t.nc, t.stream, streams.Query{LastBySubj: f.subject})
		if err == nil {
			_, _, err = t.countFrom(ctx, f.subject, last.Seq) // This checks the permission for direct gets.
		}
		if err == nil {
			err = streams.SubscribeDenied(t.nc, f.feed) // A refusal arrives before the replies above.
		}
		if err != nil {
			return err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.synced = true
		f.advanceLatest(last.Seq)
		seq = last.Seq
		return nil
	})
	return seq, err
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
// a topic follow a given one, so this is an exponential search backwards followed by a binary search.
func (t *Topics) seekBeforeLast(ctx context.Context, subject string, n int) (uint64, error) {
	var last streams.Message
	err := requestWithRetry(ctx, func(ctx context.Context) (err error) {
		last, _, err = streams.Get(ctx, t.nc, t.stream, streams.Query{LastBySubj: subject})
		return err
	})
	if err != nil || n == 0 {
		return last.Seq, err
	}
	// The wanted message has exactly n successors. Message low has more, and all messages from high on have fewer.
	low, high := uint64(0), last.Seq+1
	for back := uint64(n) + 1; high > low+1; back *= 4 {
		from := last.Seq + 1 - min(back, last.Seq)
		if low > 0 {
			from = low + (high-low)/2
		}
		first, successors := uint64(0), 0
		if err := requestWithRetry(ctx, func(ctx context.Context) (err error) {
			first, successors, err = t.countFrom(ctx, subject, from)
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
	page, err := streams.Page(ctx, t.nc, t.stream, streams.Query{Seq: from, NextBySubj: subject, Batch: 1})
	if err != nil || len(page) == 0 {
		return 0, 0, err
	}
	pending := page[0].Header["Nats-Num-Pending"] // The server's value follows any that the sender set.
	successors, err = strconv.Atoi(pending[len(pending)-1])
	return page[0].Seq, successors, err
}

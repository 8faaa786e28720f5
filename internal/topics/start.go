package topics

import (
	"context"
	"strconv"

	"github.com/catga/catga-go/internal/streams"
)

// Start is where a follower begins: with the last messages, or after the one with a number.
type Start struct {
	Last   int
	After  *uint64 // nil: Last counts
	Stored bool    // the follower ends when it has all that was stored before
}

// begin returns the position before the first message of a follower.
func (t *Topics) begin(ctx context.Context, f *topic, s Start) (at position, err error) {
	if _, err := t.sync(ctx, f, s.Stored); err != nil {
		return at, err
	}
	if s.After != nil {
		return position{seq: *s.After}, nil
	}
	if seq, ok := f.beforeRecent(s.Last); ok {
		return position{seq: seq}, nil
	}
	at.seq, err = t.beforeLast(ctx, f.subject, s.Last)
	return at, err
}

// sync asks the leader of the stream for the last message, once for each topic. The feed and poll tell about later ones, a
// moment after they are stored: again asks for those, too, and returns the number of the last message.
func (t *Topics) sync(ctx context.Context, f *topic, again bool) (seq uint64, err error) {
	f.mu.Lock()
	synced := f.synced
	f.mu.Unlock()
	if synced && !again {
		return 0, nil
	}
	err = ask(ctx, func(ctx context.Context) error {
		last, _, err := streams.Get(ctx, t.nc, t.stream, streams.Query{LastBySubj: f.subject})
		if err == nil {
			_, _, err = t.following(ctx, f.subject, last.Seq) // finds out whether the user may read
		}
		if err == nil {
			err = streams.SubscribeDenied(t.nc, f.feed) // the server has answered to that before
		}
		if err != nil {
			return err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.synced = true
		f.grow(last.Seq)
		seq = last.Seq
		return nil
	})
	return seq, err
}

// beforeRecent returns the number of the message before the last n, if that is in memory.
func (f *topic) beforeRecent(n int) (seq uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := len(f.recent) - n - 1
	if i < 0 || f.last != f.heard {
		return 0, false
	}
	return f.recent[i].Seq, true
}

// beforeLast returns the number of the message before the last n. The server tells how many messages of a topic follow
// one, so this looks further and further back, and then between the last two places.
func (t *Topics) beforeLast(ctx context.Context, subject string, n int) (uint64, error) {
	var last streams.Message
	err := ask(ctx, func(ctx context.Context) (err error) {
		last, _, err = streams.Get(ctx, t.nc, t.stream, streams.Query{LastBySubj: subject})
		return err
	})
	if err != nil || n == 0 {
		return last.Seq, err
	}
	// It is the one with n messages behind it. From many on, there are more, and from few on, there are fewer.
	many, few := uint64(0), last.Seq+1
	for back := uint64(n) + 1; few > many+1; back *= 4 {
		from := last.Seq + 1 - min(back, last.Seq)
		if many > 0 {
			from = many + (few-many)/2
		}
		first, behind := uint64(0), 0
		if err := ask(ctx, func(ctx context.Context) (err error) {
			first, behind, err = t.following(ctx, subject, from)
			return err
		}); err != nil {
			return 0, err
		}
		switch {
		case behind > n:
			many = first
		case behind < n || first == 0:
			few = from
		default:
			return first, nil
		}
	}
	return many, nil
}

// following returns the first message of a topic from a number on, and how many are behind it.
func (t *Topics) following(ctx context.Context, subject string, from uint64) (first uint64, behind int, err error) {
	page, err := streams.Page(ctx, t.nc, t.stream, streams.Query{Seq: from, NextBySubj: subject, Batch: 1})
	if err != nil || len(page) == 0 {
		return 0, 0, err
	}
	pending := page[0].Header["Nats-Num-Pending"] // the server appends its own
	behind, err = strconv.Atoi(pending[len(pending)-1])
	return page[0].Seq, behind, err
}

package topics

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
)

const pageSize, pageBytes = 256, 1 << 20 // the limits of one read

// sharedRead is a request to the stream that several followers can share.
type sharedRead struct {
	done         chan struct{}
	latest       uint64 // the topic's latest known sequence number when the read started
	messages     []read.Message
	anchorStored bool // whether the message at the follower's position is still stored
	err          error
}

// nextMessages blocks until there are messages after a position, and returns them. It returns none if they were all
// removed before the follower started. If the follower missed messages, it returns outcome.ErrRemoved along with the
// remaining ones.
func (t *Topics) nextMessages(ctx context.Context, f *topic, at *position) ([]read.Message, error) {
	for {
		some, changed := f.cachedAfter(at)
		if len(some) > 0 {
			return some, nil
		}
		if changed != nil {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}
		r := t.readAfter(ctx, f, *at)
		switch epoch := f.endPosition().epoch; {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case at.epoch != epoch: // The position belongs to a stream that was replaced.
			*at = position{epoch: epoch}
			return nil, outcome.ErrRemoved
		case errors.Is(r.err, errReaderCanceled):
		case r.err != nil:
			return nil, r.err
		case len(r.messages) == 0:
			isNew := at.seq == 0
			if at.seq = r.latest; isNew {
				return nil, nil // A new follower has missed nothing, and a Read may be complete.
			}
			return nil, outcome.ErrRemoved
		case at.seq == 0 || r.anchorStored || f.missedNothing(*at):
			return r.messages, nil
		default:
			return r.messages, outcome.ErrRemoved
		}
	}
}

// readAfter fetches the messages after a position. Followers at the same position share one request.
func (t *Topics) readAfter(ctx context.Context, f *topic, at position) *sharedRead {
	f.mu.Lock()
	if at.epoch != f.epoch {
		f.mu.Unlock()
		return &sharedRead{}
	}
	seq, reads := at.seq, f.reads
	r := reads[seq]
	if r != nil {
		f.mu.Unlock()
		select {
		case <-r.done:
		case <-ctx.Done():
		}
		return r
	}
	r = &sharedRead{done: make(chan struct{}), latest: f.latest}
	reads[seq] = r
	f.mu.Unlock()
	r.err = t.requestWithRetry(ctx, func(ctx context.Context) (err error) {
		if f.endPosition().epoch == at.epoch { // Otherwise the messages that this read waits for will never come.
			r.messages, r.anchorStored, err = t.fetchPage(ctx, f.subject, seq, r.latest)
		}
		return err
	})
	if ctx.Err() != nil {
		r.err = errReaderCanceled
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(reads, seq)
	close(r.done)
	return r
}

var (
	// errReaderCanceled means that the follower that was performing a shared read was canceled, so another one must
	// retry.
	errReaderCanceled = errors.New("the follower that performed the read was canceled")
	// errReplicaBehind means that a replica does not yet have a message that another replica has.
	errReplicaBehind = errors.New("a replica of the stream is behind")
)

// fetchPage returns a page of the messages after seq, and reports whether message seq is still stored. An empty page
// means that all messages up to latest were removed.
func (t *Topics) fetchPage(
	ctx context.Context, subject string, seq, latest uint64,
) (some []read.Message, stored bool, err error) {
	q := read.Query{Seq: max(seq, 1), NextBySubj: subject, Batch: pageSize, MaxBytes: pageBytes}
	some, err = read.Page(ctx, t.nc, t.stream, q)
	if stored = len(some) > 0 && some[0].Seq == seq; stored {
		if some = some[1:]; len(some) == 0 {
			q.Seq = seq + 1
			some, err = read.Page(ctx, t.nc, t.stream, q)
		}
	}
	if err != nil || len(some) > 0 {
		return some, stored, err
	}
	_, ok, err := read.Find(ctx, t.nc, t.stream, latest)
	if ok {
		err = errReplicaBehind
	}
	return nil, stored, err
}

// readInfo returns the state of the stream as its leader knows it.
func (t *Topics) readInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	js, err := jetstream.New(t.nc)
	if err != nil {
		return nil, err
	}
	return read.CurrentInfo(ctx, js, t.stream)
}

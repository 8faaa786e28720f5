package topics

import (
	"context"
	"errors"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
)

const pageSize, pageBytes = 256, 1 << 20 // of a read

// read is a read that several followers wait for.
type read struct {
	ended    chan struct{}
	heard    uint64 // when it began
	messages []streams.Message
	stored   bool // the message before them is still stored
	err      error
}

// next waits for messages after a position. It returns none if all were removed before a follower began. With
// outcome.ErrRemoved it returns those that are left.
func (t *Topics) next(ctx context.Context, f *topic, at *position) ([]streams.Message, error) {
	for {
		some, changed := f.after(at)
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
		r := t.read(ctx, f, at.seq)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(r.err, errLeft):
		case r.err != nil:
			return nil, r.err
		case len(r.messages) == 0:
			begins := at.seq == 0
			if at.seq = r.heard; begins {
				return nil, nil // it has missed nothing, and may be at its end
			}
			return nil, outcome.ErrRemoved
		case at.seq == 0 || r.stored || f.calm(*at):
			return r.messages, nil
		default:
			return r.messages, outcome.ErrRemoved
		}
	}
}

// read reads what follows a message. Followers at the same place share a read.
func (t *Topics) read(ctx context.Context, f *topic, seq uint64) *read {
	f.mu.Lock()
	r := f.reads[seq]
	if r != nil {
		f.mu.Unlock()
		select {
		case <-r.ended:
		case <-ctx.Done():
		}
		return r
	}
	r = &read{ended: make(chan struct{}), heard: f.heard}
	f.reads[seq] = r
	f.mu.Unlock()
	r.err = ask(ctx, func(ctx context.Context) (err error) {
		r.messages, r.stored, err = t.fetch(ctx, f.subject, seq, r.heard)
		return err
	})
	if ctx.Err() != nil {
		r.err = errLeft
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.reads, seq)
	close(r.ended)
	return r
}

var (
	// errLeft means that the follower that has read for all is gone.
	errLeft = errors.New("the follower that read is gone")
	// errBehind means that a replica does not have a message yet that another one has.
	errBehind = errors.New("a replica of the stream is behind")
)

// fetch returns messages that follow the one with a number, and whether that is still stored. It returns none if those up
// to heard were removed.
func (t *Topics) fetch(ctx context.Context, subject string, seq, heard uint64) (some []streams.Message, stored bool, err error) {
	page, err := streams.Page(ctx, t.nc, t.stream, streams.Query{Seq: max(seq, 1), NextBySubj: subject, Batch: pageSize, MaxBytes: pageBytes})
	if err != nil {
		return nil, false, err
	}
	if stored = len(page) > 0 && page[0].Seq == seq; stored {
		some = page[1:]
	} else {
		some = page
	}
	if len(some) > 0 {
		return some, stored, nil
	}
	next, ok, err := streams.Get(ctx, t.nc, t.stream, streams.Query{Seq: seq + 1, NextBySubj: subject}) // the replica may be behind
	switch {
	case err != nil:
		return nil, false, err
	case ok:
		if !stored && seq > 0 {
			_, stored, err = streams.Find(ctx, t.nc, t.stream, seq)
		}
		return []streams.Message{next}, stored, err
	}
	if _, ok, err = streams.Find(ctx, t.nc, t.stream, heard); ok {
		err = errBehind
	}
	return nil, stored, err
}

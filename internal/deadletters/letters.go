package deadletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
)

// Letter is a message that could not be handled.
type Letter struct {
	Seq      uint64 // names it among the dead letters
	Kind     string
	ID       string
	From     string    // the node that sent it
	Node     string    // where it became a dead letter
	Reason   string    // the last error
	Stack    string    // of a panic
	Attempts int       // how often a handler began to run it
	Subject  string    // where it was stored
	Sent     time.Time // when it was stored for the first time
	Died     time.Time
	Header   nats.Header
	Data     []byte
}

// Letters are the dead letters of a cluster.
type Letters struct {
	NC     *nats.Conn
	Stream string // its name
	Prefix string // of the subjects: the kind follows
	// Read reads what a message of the stream says. Another program may have stored it, without any of the headers.
	Read func(streams.Message) Letter
	// Again sends the message of a letter again, and only once for each letter.
	Again func(context.Context, Letter) error

	singly atomic.Bool // this user may read them only one by one
}

// Filter chooses dead letters: those that match all fields that are set.
type Filter struct {
	Kind  string
	Group string    // the ID of a Group
	Since time.Time // they became dead letters at this time or later
	After uint64    // their Seq is greater
	Limit int       // the oldest ones, as many at most
	// PerSecond bounds how many ReplayAll sends, so that the handlers keep up. Default: no limit.
	PerSecond float64
}

const pageSize, pageBytes = 256, 4 << 20 // of a read

// List yields the dead letters of a kind, or all without a kind: see Find.
func (d *Letters) List(ctx context.Context, kind string) iter.Seq2[Letter, error] {
	return d.Find(ctx, Filter{Kind: kind})
}

// Find yields the dead letters that a filter chooses, the oldest first, up to the last one that is there now: a loop that
// replays what fails again would never end otherwise. An error ends the loop.
func (d *Letters) Find(ctx context.Context, f Filter) iter.Seq2[Letter, error] {
	return func(yield func(Letter, error) bool) {
		q := streams.Query{Seq: f.After + 1, NextBySubj: d.Prefix + cmp.Or(f.Kind, ">"), Batch: pageSize, MaxBytes: pageBytes}
		first, last, err := d.bounds(ctx, q.NextBySubj)
		q.Seq = max(q.Seq, first)
		if err == nil && !f.Since.IsZero() {
			var since streams.Message
			since, err = d.read(ctx, streams.Query{StartTime: &f.Since, NextBySubj: q.NextBySubj})
			q.Seq = max(q.Seq, since.Seq)
		}
		for found := 0; err == nil && q.Seq <= last; {
			var page []streams.Message
			page, err = d.page(ctx, q)
			for _, m := range page {
				if q.Seq = m.Seq + 1; m.Seq > last {
					return
				}
				l := d.Read(m)
				if f.Group != "" && GroupOf(l.Kind, l.Reason) != f.Group {
					continue
				}
				if found++; !yield(l, nil) || found == f.Limit {
					return
				}
			}
		}
		if err != nil && !errors.Is(err, outcome.ErrNoDeadLetter) {
			yield(Letter{}, err)
		}
	}
}

// bounds asks the leader between which sequences the dead letters with a subject are. If there are none, both are 0: a
// replica may still have some that were dropped.
func (d *Letters) bounds(ctx context.Context, subject string) (first, last uint64, err error) {
	js, err := jetstream.New(d.NC)
	if err != nil {
		return 0, 0, err
	}
	err = streams.Patiently(ctx, func(ctx context.Context) error {
		i, err := streams.Info(ctx, js, d.Stream, subject)
		if err == nil && len(i.State.Subjects) > 0 {
			first, last = i.State.FirstSeq, i.State.LastSeq
		}
		return err
	})
	return first, last, err
}

// page reads some dead letters, or at least the next one. A replica may be behind, and a user may be allowed to read
// single ones only: then the leader is asked.
func (d *Letters) page(ctx context.Context, q streams.Query) ([]streams.Message, error) {
	if !d.singly.Load() {
		page, err := streams.Page(ctx, d.NC, d.Stream, q)
		if len(page) > 0 {
			return page, nil
		}
		d.singly.CompareAndSwap(false, errors.Is(err, streams.ErrDenied))
	}
	m, err := d.read(ctx, streams.Query{Seq: q.Seq, NextBySubj: q.NextBySubj})
	if err != nil {
		return nil, err
	}
	return []streams.Message{m}, nil
}

// read asks the leader.
func (d *Letters) read(ctx context.Context, q streams.Query) (m streams.Message, err error) {
	ok := false
	err = streams.MorePatiently(ctx, func(ctx context.Context) (err error) {
		m, ok, err = streams.GetLarge(ctx, d.NC, d.Stream, q)
		return err
	})
	if err == nil && !ok {
		err = outcome.ErrNoDeadLetter
	}
	return m, err
}

// Get returns one dead letter. Its error may wrap outcome.ErrNoDeadLetter.
func (d *Letters) Get(ctx context.Context, seq uint64) (Letter, error) {
	m, err := d.read(ctx, streams.Query{Seq: seq})
	if err != nil {
		return Letter{}, fmt.Errorf("get dead letter %d: %w", seq, err)
	}
	return d.Read(m), nil
}

// Replay sends the message of a dead letter again and then removes the letter. Its error may wrap outcome.ErrNoDeadLetter.
func (d *Letters) Replay(ctx context.Context, seq uint64) error {
	l, err := d.Get(ctx, seq)
	if err != nil {
		return outcome.NotDelivered(err)
	}
	if err := d.Again(ctx, l); err != nil && !errors.Is(err, outcome.ErrDuplicate) {
		return err
	}
	if err := d.Drop(ctx, seq); !errors.Is(err, outcome.ErrNoDeadLetter) {
		return err
	}
	return nil
}

// Drop removes a dead letter. Its error may wrap outcome.ErrNoDeadLetter.
func (d *Letters) Drop(ctx context.Context, seq uint64) error {
	removed := false
	err := streams.Patiently(ctx, func(ctx context.Context) (err error) {
		removed, err = streams.Delete(ctx, d.NC, d.Stream, seq)
		return err
	})
	if err == nil && !removed {
		err = outcome.ErrNoDeadLetter
	}
	if err != nil {
		return fmt.Errorf("drop dead letter %d: %w", seq, err)
	}
	return nil
}

// ReplayAll replays the dead letters that a filter chooses, and returns how many. Those that fail again meanwhile are not
// replayed a second time.
func (d *Letters) ReplayAll(ctx context.Context, f Filter) (int, error) {
	pause := time.Duration(0)
	if f.PerSecond > 0 {
		pause = time.Duration(float64(time.Second) / f.PerSecond)
	}
	return d.each(ctx, f, pause, d.Replay)
}

// DropAll drops the dead letters that a filter chooses, and returns how many.
func (d *Letters) DropAll(ctx context.Context, f Filter) (int, error) {
	return d.each(ctx, f, 0, d.Drop)
}

func (d *Letters) each(ctx context.Context, f Filter, pause time.Duration, do func(context.Context, uint64) error) (done int, err error) {
	if f.Limit < 0 { // Find would take it for no limit
		return 0, outcome.Invalid(fmt.Errorf("DeadFilter.Limit is %d: it must be positive, or 0 for no limit", f.Limit))
	}
	begin := time.Now()
	for l, err := range d.Find(ctx, f) {
		if err != nil {
			return done, err
		}
		if !streams.Wait(ctx, time.Until(begin.Add(time.Duration(done)*pause))) {
			return done, outcome.Ended(ctx)
		}
		err := do(ctx, l.Seq)
		if errors.Is(err, outcome.ErrNoDeadLetter) { // another caller was faster
			continue
		}
		if err != nil {
			return done, err
		}
		done++
	}
	return done, nil
}

package jobs

import (
	"context"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// A record is written before its message becomes a dead letter or begins its backoff. A call that finds a recent
	// record but no message therefore keeps looking for settleTime.
	settleTime, settleInterval = 2 * time.Second, 50 * time.Millisecond

	// unhandledRetention is when the message of a kind that no node handles becomes a dead letter.
	unhandledRetention = 72 * time.Hour
)

// awaitSettling pauses and returns true if the message of a job may still be on its way to where the record says it is.
func (s *store) awaitSettling(ctx context.Context, j *record) bool {
	return s.since(j.Changed).Abs() < settleTime && natsio.Sleep(ctx, settleInterval)
}

// mayHaveDeadLetter reports whether the job has failed with a dead letter, or is old enough for its message to have
// expired. An expiry does not change a canceled job, and in the first releases it does not change any job.
func (s *store) mayHaveDeadLetter(j *record) bool {
	switch j.State {
	case jobrecord.Waiting:
		return s.since(j.Changed) > unhandledRetention && s.since(j.Due) > unhandledRetention
	case jobrecord.Canceled:
		return s.since(j.Changed) > unhandledRetention || j.Created != 0 && s.since(fromMillis(j.Created)) > unhandledRetention
	default:
		return j.NeedsDeadLetter()
	}
}

// findDeadLetter returns the sequence of a job's dead letter, or 0 if it has none.
func (s *store) findDeadLetter(ctx context.Context, j *record) (uint64, error) {
	if !s.mayHaveDeadLetter(j) {
		return 0, nil
	}
	// The dead letter is normally the first of its kind after the record.
	for {
		if l, err := s.searchDeadLetters(ctx, j, j.Changed, time.Time{}); l.Seq != 0 || err != nil {
			return l.Seq, err
		}
		// It is older if the record was rewritten, or if the two streams are led by servers whose clocks differ.
		since := fromMillis(j.Created).Add(-jobrecord.MaxClockSkew)
		if l, err := s.searchDeadLetters(ctx, j, since, j.Changed); l.Seq != 0 || err != nil || !s.awaitSettling(ctx, j) {
			return l.Seq, err
		}
	}
}

func (s *store) searchDeadLetters(ctx context.Context, j *record, since, until time.Time) (cluster.DeadLetter, error) {
	for l, err := range s.node.DeadLetters().Find(ctx, cluster.DeadFilter{Kind: j.Kind, Since: since}) {
		isObsolete := l.Seq == j.Letter && !j.Replaying
		d := jobrecord.Delivery{Incarnation: l.Header.Get(wire.HeaderJob), Refusal: l.Header.Get(wire.HeaderJobRefused)}
		isOwn := l.ID == j.ID && !isObsolete && !d.IsRefused(j)
		if err != nil || isOwn {
			return l, err
		}
		if !until.IsZero() && l.Died.After(until) {
			break
		}
	}
	return cluster.DeadLetter{}, nil
}

// ResolveDeadLetter implements [jobstore.Messages].
func (s *store) ResolveDeadLetter(ctx context.Context, j *record, seq uint64, replay bool) error {
	l, err := s.node.DeadLetters().Get(ctx, seq)
	switch {
	case err != nil, l.ID != j.ID, l.Kind != j.Kind:
	case replay:
		err = s.node.DeadLetters().Replay(ctx, seq)
	default:
		err = s.node.DeadLetters().Drop(ctx, seq)
	}
	return outcome.Ignore(err, cluster.ErrNoDeadLetter)
}

// dropDeadLetter removes the dead letter of a job, if it has one.
func (s *store) dropDeadLetter(ctx context.Context, j *record) error {
	seq, err := s.findDeadLetter(ctx, j)
	if seq == 0 || err != nil {
		return err
	}
	drop := func() error { return s.node.DeadLetters().Drop(ctx, seq) }
	return outcome.Ignore(s.unlessReplaced(ctx, j, drop), cluster.ErrNoDeadLetter)
}

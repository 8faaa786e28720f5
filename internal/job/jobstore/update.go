package jobstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/outcome"
)

// Change is the result of applying an event to a stored record. If the event was refused or has changed nothing, After
// is the same as Before.
type Change struct {
	Before, After jobrecord.Record
}

// Stored reports whether the event has changed the record.
func (c *Change) Stored() bool { return c.After.Revision != c.Before.Revision }

// Update applies an event to a job's record with a compare-and-swap, and performs its effects. It returns the
// error of an event only if the record that the event has seen is current, and never [jobrecord.ErrNoChange].
func (s *Store) Update(ctx context.Context, id string, e jobrecord.Event) (Change, error) {
	return s.UpdateFunc(ctx, id, func(*jobrecord.Record) jobrecord.Event { return e })
}

// UpdateFunc is Update for an event that depends on the record.
func (s *Store) UpdateFunc(ctx context.Context, id string, event func(*jobrecord.Record) jobrecord.Event) (Change, error) {
	for {
		r, err := s.Read(ctx, id)
		if err != nil {
			return Change{}, err
		}
		if c, err := s.TryUpdate(ctx, r, event(&r)); !errors.Is(err, ErrConflict) {
			return c, err
		}
	}
}

// UpdateFrom is Update for a caller that has a recent version of the record, which saves a read.
func (s *Store) UpdateFrom(ctx context.Context, r *jobrecord.Record, e jobrecord.Event) (Change, error) {
	if c, err := s.TryUpdate(ctx, *r, e); !errors.Is(err, ErrConflict) {
		return c, err
	}
	return s.Update(ctx, r.ID, e)
}

// TryUpdate is one attempt of Update on a record that the caller has read. It returns [ErrConflict] if that is not current.
func (s *Store) TryUpdate(ctx context.Context, r jobrecord.Record, e jobrecord.Event) (Change, error) {
	next, refusal := jobrecord.Apply(&r, e, s.Now())
	unchanged := Change{Before: r, After: r}
	switch {
	case errors.Is(refusal, jobrecord.ErrNoChange):
		return unchanged, s.completeEvent(ctx, e, &r, &r)
	case refusal != nil && r.IsFinal(): // Only a deletion or a later run can have replaced the record.
		return unchanged, refusal
	case refusal != nil:
		return unchanged, cmp.Or(s.Confirm(ctx, &r), refusal)
	}
	write := s.Write
	if start, ok := e.(jobrecord.Start); ok && !start.Admitted {
		write = s.create
	}
	if err := write(ctx, next); err != nil {
		return unchanged, err
	}
	s.cfg.Meter.Observe(&r, next)
	if r.Life.LargeInput.Name != next.Life.LargeInput.Name {
		s.removeParts(ctx, r.ID, r.Life.LargeInput)
	}
	return Change{Before: r, After: *next}, s.completeEvent(ctx, e, &r, next)
}

// completeEvent performs the effects of a stored event. It fails only for an event whose purpose is to wake the job.
func (s *Store) completeEvent(ctx context.Context, e jobrecord.Event, before, after *jobrecord.Record) error {
	switch effects := jobrecord.EffectsOf(e, before, after); e.(type) {
	case jobrecord.Signal, jobrecord.Wake:
		if err := s.Perform(ctx, after, effects); err != nil {
			return outcome.Unknown(fmt.Errorf("wake the job: %w", err))
		}
	default:
		s.PerformOrWarn(ctx, after, effects)
	}
	return nil
}

// ReadConfirmed returns a record that is known to have been current during the call, or that meets a condition which
// makes this unnecessary. known is a record that the caller has, or nil.
func (s *Store) ReadConfirmed(
	ctx context.Context, id string, known *jobrecord.Record, suffices func(*jobrecord.Record) bool,
) (jobrecord.Record, error) {
	for {
		r, err := s.reread(ctx, id, known)
		if err != nil || suffices(&r) || r.IsFinal() {
			return r, err
		}
		if err := s.Confirm(ctx, &r); !errors.Is(err, ErrConflict) {
			return r, err
		}
	}
}

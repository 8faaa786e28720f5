package jobstore

import (
	"cmp"
	"context"
	"errors"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/timers"
)

// Change is the result of applying an event to a stored record. If the event was refused or has changed nothing, After
// is the same as Before.
type Change struct {
	Before, After jobrecord.Record
	// Effects are those of After, even if nothing has changed, because an earlier caller may have been interrupted.
	Effects jobrecord.Effects
}

// Stored reports whether the event has changed the record.
func (c *Change) Stored() bool { return c.After.Revision != c.Before.Revision }

// Update applies an event to a job's record with a compare-and-swap, and starts over after a conflict. It returns the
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

// TryUpdate is one attempt of Update on a record that the caller has read. It returns [ErrConflict] if that is not current.
func (s *Store) TryUpdate(ctx context.Context, r jobrecord.Record, e jobrecord.Event) (Change, error) {
	next, refusal := jobrecord.Next(&r, e, s.Now())
	unchanged := Change{Before: r, After: r}
	switch {
	case errors.Is(refusal, jobrecord.ErrNoChange):
		unchanged.Effects = r.Effects()
		return unchanged, nil
	case refusal != nil && r.IsFinal(): // Nothing but a deletion can have replaced the record.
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
	return Change{Before: r, After: *next, Effects: next.Effects()}, nil
}

// ReadConfirmed returns a record that is known to have been current during the call, or that meets a condition which
// makes this unnecessary.
func (s *Store) ReadConfirmed(ctx context.Context, id string, suffices func(*jobrecord.Record) bool) (jobrecord.Record, error) {
	for {
		r, err := s.Read(ctx, id)
		if err != nil || suffices(&r) || r.IsFinal() {
			return r, err
		}
		if err := s.Confirm(ctx, &r); !errors.Is(err, ErrConflict) {
			return r, err
		}
	}
}

// UpdateTimers performs the effects on timers.
func (s *Store) UpdateTimers(ctx context.Context, e jobrecord.Effects) error {
	if err := s.FireTimers(ctx, e.Timers...); err != nil || e.DropTimer == "" {
		return err
	}
	return timers.Remove(ctx, s.cfg.NC, s.cfg.Cluster, e.DropTimer)
}

// FireTimers makes the named timers due. It stops at the first error, because the others would take as long to fail.
func (s *Store) FireTimers(ctx context.Context, names ...string) error {
	for _, name := range names {
		ctx, cancel := WithTimeout(ctx)
		err := timers.Fire(ctx, s.cfg.NC, s.cfg.Cluster, name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

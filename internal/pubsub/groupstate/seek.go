package groupstate

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// ErrNoSubscription means that a consumer group or one of its subscriptions does not exist.
var ErrNoSubscription = outcome.WithStatus(http.StatusNotFound, "no such subscription")

// Rewind makes a group handle the events again that were stored at or after a time, or all of them if it is zero. names
// selects subscriptions as [Store.Remove] does; without names, all are rewound.
func (s Store) Rewind(ctx context.Context, group string, to time.Time, names []string) error {
	first := func(b Bounds) uint64 { return b.Gone + 1 }
	_, err := s.seek(ctx, group, to, names, first, func(p *Position, seq uint64, b Bounds) {
		p.Repeat(seq, b)
		p.ID, p.Active, p.Rewound = newID(), false, true
	})
	return err
}

// Skip makes a group drop the events that were stored before a time, or all of them if it is zero.
func (s Store) Skip(ctx context.Context, group string, to time.Time, names []string) ([]Edited, error) {
	end := func(b Bounds) uint64 { return b.Last + 1 }
	return s.seek(ctx, group, to, names, end, func(p *Position, seq uint64, b Bounds) {
		p.Skip(seq)
		p.Newest = max(p.Newest, b.Newest)
	})
}

// seek moves the selected positions.
func (s Store) seek(
	ctx context.Context, group string, to time.Time, names []string,
	seqWithoutTime func(Bounds) uint64, move func(*Position, uint64, Bounds),
) ([]Edited, error) {
	selected, err := s.selectSubscriptions(ctx, group, names)
	if err != nil {
		return nil, err
	}
	var edited []Edited
	for r, kinds := range selected {
		var b Bounds
		var seq uint64
		err := natsio.Retry(ctx, s.JS.Conn(), func(ctx context.Context) (err error) {
			if b, err = s.Bounds(ctx, r); err != nil {
				return err
			}
			if seq = seqWithoutTime(b); !to.IsZero() {
				seq, err = s.firstSeqAt(ctx, r, b, to)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		e := Edited{Reader: r}
		if err := s.Edit(ctx, r, func(c *Checkpoint) bool {
			e.Term = c.Term
			for _, kind := range kinds {
				if p := c.Positions[kind]; p != nil {
					move(p, seq, b)
				}
			}
			return c.Revision > 0
		}); err != nil {
			return nil, err
		}
		edited = append(edited, e)
	}
	return edited, nil
}

// firstSeqAt returns the sequence of the first event that was stored at or after t, or that of the next event.
func (s Store) firstSeqAt(ctx context.Context, r wire.Reader, b Bounds, t time.Time) (uint64, error) {
	switch state := b.Info.State; { // The server would overflow on times that are centuries away.
	case state.Msgs == 0 || t.After(state.LastTime):
		return b.Last + 1, nil
	case !t.After(state.FirstTime):
		return b.Gone + 1, nil
	}
	m, ok, err := read.Get(ctx, s.JS.Conn(), s.StreamOf(r), read.Query{StartTime: new(t.UTC()), NextBySubj: ">"})
	if !ok {
		return b.Last + 1, err
	}
	return m.Seq, nil
}

// Remove deletes a subscription, given its kind, its pattern or its foreign stream.
func (s Store) Remove(ctx context.Context, group, name string) error {
	selected, err := s.selectSubscriptions(ctx, group, []string{name})
	if err != nil {
		return err
	}
	for r, kinds := range selected {
		if err := s.Edit(ctx, r, func(c *Checkpoint) bool {
			for _, kind := range kinds {
				delete(c.Positions, kind)
			}
			return c.Revision > 0
		}); err != nil {
			return err
		}
	}
	return nil
}

// selectSubscriptions returns the kinds of the named subscriptions of a group, or of all if there are no names. It
// fails with ErrNoSubscription unless every name selects one.
func (s Store) selectSubscriptions(
	ctx context.Context, group string, names []string,
) (selected map[wire.Reader][]string, err error) {
	if err := wire.CheckGroup(group); err != nil {
		return nil, outcome.Invalid(err)
	}
	found := map[string]bool{}
	err = natsio.Retry(ctx, s.JS.Conn(), func(ctx context.Context) error {
		selected = map[wire.Reader][]string{}
		readers, err := s.Readers(ctx)
		for _, r := range readers {
			name, stream := r.Split()
			if name != group {
				continue
			}
			c, err := s.Load(ctx, r)
			if err != nil {
				return err
			}
			for kind, p := range c.Positions {
				aliases := slices.DeleteFunc([]string{kind, p.Pattern, stream}, func(alias string) bool {
					return alias == "" || !slices.Contains(names, alias)
				})
				for _, alias := range aliases {
					found[alias] = true
				}
				if len(names) == 0 || len(aliases) > 0 {
					selected[r] = append(selected[r], kind)
				}
			}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !found[name] {
			return nil, fmt.Errorf("%w: group %s does not subscribe to %.140q", ErrNoSubscription, group, name)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("%w: there is no group %s", ErrNoSubscription, group)
	}
	return selected, nil
}

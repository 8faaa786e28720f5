package groupstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// An operator changes single events in the same way as whole positions: by editing the checkpoint, which the next
// dispatcher takes over. That works whether or not the group is running.

var (
	errRewound   = outcome.Conflict(errors.New("the subscription was rewound or removed meanwhile: search again"))
	errScattered = outcome.Conflict(fmt.Errorf("a subscription can pass over at most %d separate runs of dropped events: "+
		"let it catch up first, or drop its whole backlog with SkipGroup", MaxGaps))
)

// Kinds returns the kinds of the subscriptions of a group, sorted.
func (s Store) Kinds(ctx context.Context, group string) ([]string, error) {
	selected, err := s.selectSubscriptions(ctx, group, nil)
	if errors.Is(err, ErrNoSubscription) {
		return nil, nil
	}
	return slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(selected))...))), err
}

// Drop applies [Position.Drop] to the position with an ID.
func (s Store) Drop(ctx context.Context, kind, id string, gaps []Gap, newest int64) (Edited, error) {
	return s.editPosition(ctx, kind, id, func(p *Position) error {
		if p.Drop(gaps, newest); len(p.Gaps) > MaxGaps {
			return errScattered
		}
		return nil
	})
}

var errNoBackoff = errors.New("the checkpoint shows no backoff")

// EndBackoff makes the event seq eligible, whose mark has the given name. It returns false if the event is not in a
// backoff. Because a checkpoint trails the workers, it waits briefly for one that shows the backoff.
func (s Store) EndBackoff(ctx context.Context, kind, id, name string, seq uint64) (ended bool, err error) {
	const checkpointWait = 2 * time.Second
	for deadline := time.Now().Add(checkpointWait); ; {
		passed := false
		_, err = s.editPosition(ctx, kind, id, func(p *Position) error {
			m := p.MarkOf(name)
			passed = m.From > seq
			if m.From != seq || m.RetryAt == 0 {
				return errNoBackoff
			}
			m.RetryAt = 0
			p.Marks[name] = m
			ended = true // This stays set if only the reply to the write is lost.
			return nil
		})
		switch {
		case !errors.Is(err, errNoBackoff):
			return ended, err
		case ended || passed || time.Now().After(deadline) || !natsio.Sleep(ctx, checkpointWait/40):
			return ended, context.Cause(ctx)
		}
	}
}

// editPosition is [Store.Edit] for the position of a subscription, which must still have the given ID. Nothing is stored
// if change fails.
func (s Store) editPosition(ctx context.Context, kind, id string, change func(*Position) error) (Edited, error) {
	_, r, _ := wire.ParseSubscriptionKind(kind)
	edited := Edited{Reader: r}
	var refusal error
	err := s.Edit(ctx, r, func(c *Checkpoint) bool {
		edited.Term = c.Term
		refusal = errRewound
		if p := c.Positions[kind]; p != nil && p.ID == id {
			refusal = change(p)
		}
		return refusal == nil
	})
	return edited, cmp.Or(err, refusal)
}

// Stranded describes the backlog of a subscription without nodes, which another subscription of its group would have
// handled if it had existed earlier. That is what changing a pattern leaves behind.
type Stranded struct {
	Kind, Successor string
	Oldest          time.Time
}

// FindStranded returns the stranded backlogs in the checkpoint of a dispatcher.
func (s Store) FindStranded(ctx context.Context, r wire.Reader, c *Checkpoint) (all []Stranded, err error) {
	for kind, p := range c.Positions {
		first, _ := p.Span()
		for successor, other := range c.Positions {
			shared, overlap := Intersection(p.Pattern, other.Pattern)
			if p.Active || !other.Active || !overlap || other.Start <= first {
				continue
			}
			q := read.Query{Seq: first, NextBySubj: s.Names.Subject(wire.EventLog, shared)}
			m, ok, err := read.Get(ctx, s.JS.Conn(), s.StreamOf(r), q)
			if err != nil {
				return all, err
			}
			if ok && m.Seq < other.Start {
				all = append(all, Stranded{kind, successor, m.Time})
			}
		}
	}
	return all, nil
}

package jobrecord

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// tentative is the [Record.Starter] of a start that may still withdraw its record.
const tentative = "1"

// Start creates a job. It is refused with [ErrExists] if the ID already has one.
type Start struct {
	ID, Kind, Incarnation     string
	Parent, ParentIncarnation string
	Ancestors                 []string
	Labels                    map[string]string
	Key, Digest               string
	StartedBy                 Origin
	Input                     Input
	Delay                     time.Duration
	// Created is when the job was packed, or zero.
	Created int64
	// Outbox says that the caller holds the job in packed form, and tries again until its message is stored.
	Outbox bool
	// Expected says that the caller is told if the job exists.
	Expected bool
	// Admitted says that the job's message is stored already, so that a full bucket must not refuse the record.
	Admitted bool
	// ReplacesFailed says that a job which has failed or was canceled does not keep its ID.
	ReplacesFailed bool
	// IsListed says that the parent has started this child before in its current round.
	IsListed bool
	// ParentRound and KeepsInput are the fields of [Life].
	ParentRound int
	KeepsInput  bool

	letter uint64 // see [Replacement]
}

func (e Start) apply(r *Record, now time.Time) error {
	if err := e.check(r, now); err != nil {
		return err
	}
	keep := r.keepForMessage(now)
	if e.isSuccessorOf(r) && r.IsRetryable() { // Its dead letter may not have been stored yet.
		keep = now.Add(r.TTL(now)).UTC()
	}
	life := Life{Ancestors: e.Ancestors, ParentRound: e.ParentRound, KeepsInput: e.KeepsInput}
	if e.ReplacesFailed && r.State != "" {
		recent := r.Life.Replaced[max(len(r.Life.Replaced)+1-maxReplaced, 0):]
		life.Replaced = append(slices.Clip(recent), r.Notes.Incarnation)
	}
	*r = Record{
		ID:        e.ID,
		Kind:      e.Kind,
		Labels:    e.Labels,
		Key:       e.Key,
		StartedBy: e.StartedBy,
		Starter:   tentative,
		Outbox:    e.Outbox,
		Keep:      keep,
		Letter:    e.letter,
		Created:   e.Created,
		Notes:     Notes{Incarnation: e.Incarnation, Parent: e.Parent, ParentIncarnation: e.ParentIncarnation},
		Life:      life,
	}
	r.keepInput(e.Input)
	if r.Created == 0 {
		r.Created = now.UnixMilli()
	}
	r.addDigest(e.Digest)
	r.pause(DueAfter(now, e.Delay))
	return nil
}

// check decides whether the start may take the ID.
func (e Start) check(r *Record, now time.Time) error {
	isRepeat := e.hasCreated(r)
	switch {
	case r.State == "" && isRepeat:
		return ErrExists
	case r.State == "":
		return nil
	case r.Kind == e.Kind && e.ReplacesFailed && !isRepeat && r.IsUnsuccessful():
		return r.checkReplaceable(now)
	case r.Kind == e.Kind && e.isSuccessorOf(r):
		if !r.Phase(now).HasStopped() {
			return outcome.Conflict(fmt.Errorf("ID %.200s %w by an unfinished child of an earlier job or continuation with the "+
				"ID %.200s: let that child finish, or cancel it", e.ID, ErrIDInUse, e.Parent))
		}
		return nil
	case r.Deleted:
		return outcome.Conflict(fmt.Errorf("ID %.200s is %w: use a new ID", e.ID, ErrIDReserved))
	case r.Kind != e.Kind:
		return r.refuseOtherKind()
	}
	return ErrExists
}

// isSuccessorOf reports whether r is the child of an earlier incarnation or round of the same parent.
func (e Start) isSuccessorOf(r *Record) bool {
	return e.Parent != "" && r.Notes.Parent == e.Parent &&
		(differ(r.Notes.ParentIncarnation, e.ParentIncarnation) || r.Life.ParentRound < e.ParentRound && !e.IsListed)
}

// isTentative reports whether the first start of the job may still withdraw it.
func (r *Record) isTentative(now time.Time) bool {
	return r.IsUntouched() && r.Starter != "" && now.Sub(time.UnixMilli(r.Created)) < RepeatWindow
}

// Withdraw removes a job whose start has failed without storing a message. It is refused with [ErrExists] if the job has
// run or another start has taken it over. After any other refusal, the job stays and still needs its message.
type Withdraw struct{ Incarnation string }

func (e Withdraw) apply(r *Record, now time.Time) error {
	switch {
	case r.State == "", r.Notes.Incarnation != e.Incarnation:
		return ErrNoChange
	case !r.IsUntouched() || r.Starter == "":
		return ErrExists
	case len(r.Notes.Signals) > 0, len(r.Flow.Queues) > 0:
		return errors.New("the job has already accepted a signal or a pushed value")
	case !r.isTentative(now):
		return errors.New("the job is too old to be withdrawn")
	}
	*r = Record{ID: r.ID, Tombstone: true, Keep: r.Keep, Notes: Notes{Incarnation: e.Incarnation}}
	return nil
}

// Confirm keeps the first start of a job from withdrawing it, because another one has been told that the job exists.
type Confirm struct {
	Incarnation string
	// Doubled says that the job is about to get a message, and may have one already.
	Doubled bool
}

func (e Confirm) apply(r *Record, now time.Time) error {
	switch {
	case r.State == "", r.IsOtherIncarnation(e.Incarnation):
		return ErrNotFound
	case !r.isTentative(now) && (!e.Doubled || r.Doubled || r.IsFinal()):
		return ErrNoChange
	}
	r.Starter = ""
	r.Doubled = r.Doubled || e.Doubled
	return nil
}

package jobrecord

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// This file has what [Start], [Renew] and [BeginSeries] share when they give the ID of a job that has ended to another one.

// maxReplaced bounds [Life.Replaced].
const maxReplaced = 8

// Replacement is a [Start], a [Renew] or a [BeginSeries].
type Replacement interface {
	Event
	// WithLetter makes the new record name the dead letter of the old job, so that the reconciler can drop it.
	WithLetter(seq uint64) Replacement
}

// WithLetter implements [Replacement].
func (e Start) WithLetter(seq uint64) Replacement {
	e.letter = seq
	return e
}

// WithLetter implements [Replacement].
func (e Renew) WithLetter(seq uint64) Replacement {
	e.Start.letter = seq
	return e
}

// WithLetter implements [Replacement].
func (e BeginSeries) WithLetter(seq uint64) Replacement {
	e.letter = seq
	return e
}

// IsUnsuccessful reports whether the job has failed or was canceled, even if its work has not stopped yet.
func (r *Record) IsUnsuccessful() bool {
	return r.State == Failed || r.State == Canceled || r.IsUndoing()
}

// checkReplaceable refuses to replace a job whose handler or undos have work left.
func (r *Record) checkReplaceable(now time.Time) error {
	switch phase := r.Phase(now); {
	case !phase.HasStopped():
		return fmt.Errorf("%w: it is %s", ErrNotStopped, phase)
	case phase == PhaseUndoFailed:
		return outcome.Conflict(fmt.Errorf("%w (%.200s): call Retry or SkipUndo for %.200s first",
			ErrUndoFailed, r.Error, r.ID))
	}
	return nil
}

// keepForMessage returns the [Record.Keep] of the job that replaces this one, whose message may still be queued.
func (r *Record) keepForMessage(now time.Time) time.Time {
	if r.Lost || r.State == Canceled && !r.Acknowledged {
		return now.Add(r.TTL(now)).UTC()
	}
	return r.Keep
}

// AwaitedPrefix precedes the key of an awaited job in the name of the step that holds its [Record.OutcomeName].
const AwaitedPrefix = wire.JobOutcomePrefix + "awaited "

// NameUncollected returns the names of the outcomes that the job may need and has not stored, by the key of their job.
func (r *Record) NameUncollected(all Checkpoints) map[string]string {
	names := map[string]string{}
	for _, c := range all.Children {
		names[wire.JobKey(c.Name)] = ChildOutcomeName(r.Identity(), r.Life.Continuations)
	}
	for step, data := range all.Steps {
		if key, ok := strings.CutPrefix(step, AwaitedPrefix); ok {
			names[key] = strings.Trim(string(data), `"`)
		}
	}
	maps.DeleteFunc(names, func(key, _ string) bool { return all.Steps[wire.JobOutcomePrefix+key] != nil })
	return names
}

// OutcomeName distinguishes the outcome of this job from those of earlier and later jobs with its ID.
func (r *Record) OutcomeName() string {
	return r.Notes.Incarnation + "n" + strconv.Itoa(r.Life.Renewals)
}

// ChildOutcomeName is a second name for the outcome of a child, which its parent knows without having stored it.
func ChildOutcomeName(parentIdentity string, round int) string {
	return parentIdentity + "c" + strconv.Itoa(round)
}

// Summarize returns the part of an ended job that its waiters need after it has been replaced.
func (r *Record) Summarize() Record {
	return Record{
		Kind:   r.Kind,
		State:  r.State,
		Node:   r.Node,
		Result: r.Result,
		Error:  r.Error,
		Code:   r.Code,
		Ended:  r.EndedAt().UnixMicro(),
		Notes:  Notes{Parent: r.Notes.Parent, Waiters: r.Notes.Waiters, Awaited: r.Notes.Awaited},
	}
}

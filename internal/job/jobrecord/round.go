package jobrecord

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// This file has the events that begin a round. See doc.go for the terms.

const (
	// MaxCarriedChildren is how many children stay listed after a continuation. A search finds the others.
	MaxCarriedChildren = 32
	// MaxIdleRestarts is how many restarts in a row may receive no value.
	MaxIdleRestarts = 3
	// maxDropped bounds [Life.Dropped].
	maxDropped = 16
)

// Usage is what only the run knows about the round that it ends.
type Usage struct {
	Pages   int          // that the round has
	Taken   []string     // the keys of the signals that the handler has received
	Skipped []Checkpoint // see Life.Dropped
}

// Continue ends a run and its round. The job is suspended and woken right away, which resets its attempts.
type Continue struct {
	Body        *Body
	Usage       Usage
	Children    []Checkpoint // all that the record and the pages list, oldest first
	Uncollected bool         // see Life.Uncollected
}

func (e Continue) applyInRun(r *Record, now time.Time) {
	r.beginRound(e.Body, e.Usage, now)
	children := dropReusedChildren(e.Children)
	omitted := max(len(children)-MaxCarriedChildren, 0)
	r.Children = children[omitted:]
	for i := range r.Children {
		r.Children[i].Type = TypeContinue // This tells them from the children of the new round.
	}
	r.Life.Unlisted = r.Life.Unlisted || omitted > 0
	r.Life.Uncollected = r.Life.Uncollected || e.Uncollected
	r.Life.Continuations++
	r.Life.Began = Checkpoint{Type: TypeContinue, At: now.UnixMilli()}
}

// dropReusedChildren returns a copy of a list of children that has only the last entry of each ID.
func dropReusedChildren(all []Checkpoint) (latest []Checkpoint) {
	seen := make(map[string]bool, len(all))
	for _, c := range slices.Backward(all) {
		if !seen[c.Name] {
			seen[c.Name] = true
			latest = append(latest, c)
		}
	}
	slices.Reverse(latest)
	return latest
}

// beginRound replaces the round of the run that owns the job.
func (r *Record) beginRound(body *Body, used Usage, now time.Time) {
	r.Life.Stale = &StaleRound{Round: r.Life.Round, Pages: max(used.Pages, r.Notes.Pages)}
	r.Life.Round = r.Run[max(len(r.Run)-IncarnationLength, 0):] // The token is random, and a run ends only one round.
	r.Life.Body = body
	r.Life.Dropped = joinDropped(r.Life.Dropped, used.Skipped)
	r.Checkpoints = Checkpoints{}
	r.Attempts = nil
	r.Flow = Flow{Queues: r.Flow.Queues, PushesExpire: r.Flow.PushesExpire}
	r.Notes.Paged = false
	r.Notes.Pages = 0
	r.carrySignals(used.Taken)
	r.Notes.Wait = Wait{Type: TypeContinue, Timer: r.Notes.Incarnation + "-" + r.Life.Round, Since: now.UTC(), Until: now.UTC()}
	r.pause(time.Time{})
	r.wake()
}

// joinDropped returns the latest entries of some lists, for [Life.Dropped].
func joinDropped(lists ...[]Checkpoint) []Checkpoint {
	all := slices.Concat(lists...)
	return all[max(len(all)-maxDropped, 0):]
}

// Standby is what PushOrStart has asked for in case the job succeeds without its values.
type Standby struct {
	Queues []string `json:"queues,omitempty"` // by key
	Body   *Body    `json:"body,omitempty"`   // the input of the next round
	// Received is how many values the job had received at its last restart, and Idle how many restarts have had that number.
	Received int `json:"received,omitempty"`
	Idle     int `json:"idle,omitempty"`
}

// Enlist makes the job restart if it succeeds with values in a queue. It precedes the [Push] of PushOrStart, which any
// other sender may complete.
type Enlist struct {
	Kind, Key string
	Body      *Body
}

func (e Enlist) apply(r *Record, _ time.Time) error {
	s := &r.Life.Standby
	isListed := slices.Contains(s.Queues, e.Key)
	switch {
	case r.State == "", r.Deleted:
		return ErrNotFound
	case r.Kind != e.Kind:
		return r.refuseOtherKind()
	case r.IsFinal(), isListed && s.Body != nil && bytes.Equal(s.Body.Bytes(), e.Body.Bytes()):
		return ErrNoChange
	case !isListed && len(s.Queues) >= MaxQueues:
		return errTooManyQueues
	case !isListed:
		s.Queues = append(slices.Clip(s.Queues), e.Key)
	}
	s.Body = e.Body
	return nil
}

// FindOwedQueue returns the key of a queue whose values would restart the job if it succeeded now.
func (r *Record) FindOwedQueue() (key string, found bool) {
	for _, key := range r.Life.Standby.Queues {
		if r.Flow.Queues[key].Pending() > 0 {
			return key, true
		}
	}
	return "", false
}

// IsRestartFutile reports whether the job keeps restarting without receiving any value. received is [Save.Received].
func (r *Record) IsRestartFutile(received map[string]int) bool {
	if r.Life.Standby.Idle < MaxIdleRestarts {
		return false
	}
	flow := r.Flow
	flow.setReceived(received)
	return flow.countReceived() == r.Life.Standby.Received
}

// restart replaces the success of a job that owes values with a round that is a new job to its handler.
func (r *Record) restart(used Usage, now time.Time) {
	s := &r.Life.Standby
	if received := r.Flow.countReceived(); received != s.Received {
		s.Received = received
		s.Idle = 0
	}
	s.Idle++
	r.beginRound(s.Body, used, now)
	r.Progress = nil
	r.Life.Identity = r.Life.Round
	r.Life.Continuations = 0
	r.Life.Unlisted = false
	r.Life.Uncollected = false
	r.Life.Began = Checkpoint{Type: TypeRestart, Name: string(Done), At: now.UnixMilli()}
}

// Renew is the start of PushOrStart for an ID whose job has ended. The caller must have performed the effects of that
// record, and then sends the [Record.FirstMessage].
type Renew struct {
	Start   Start        // Its incarnation only names the round.
	Skipped []Checkpoint // the values that it has skipped
}

func (e Renew) apply(r *Record, now time.Time) error {
	switch {
	case !r.IsJob():
		return ErrNotFound
	case r.Kind != e.Start.Kind:
		return r.refuseOtherKind()
	}
	if err := r.checkReplaceable(now); err != nil {
		return err
	}
	last := *r
	*r = Record{}
	if err := e.Start.apply(r, now); err != nil {
		return err
	}
	r.Starter = "" // The start cannot be withdrawn.
	r.Keep = last.keepForMessage(now)
	r.Notes.Incarnation = cmp.Or(last.Notes.Incarnation, r.Notes.Incarnation)
	for key, q := range last.Flow.Queues {
		r.Flow.Queues = WithEntry(r.Flow.Queues, key, Queue{Pushed: q.Pushed, Received: q.Pushed})
	}
	r.Life = Life{
		Round:      e.Start.Incarnation,
		Identity:   e.Start.Incarnation,
		KeepsInput: e.Start.KeepsInput,
		Renewals:   last.Life.Renewals + 1,
		Body:       e.Start.Input.Body,
		Began:      Checkpoint{Type: TypeRestart, Name: string(last.State), At: now.UnixMilli(), Note: Truncate(last.Error, maxAttemptError)},
		Dropped:    joinDropped(last.Life.Dropped, e.Skipped, last.ListUnreceived()),
		Removed:    r.Flow.ListReceived(),
		Standby:    Standby{Queues: last.Life.Standby.Queues, Body: e.Start.Input.Body},
	}
	return nil
}

func (r *Record) refuseOtherKind() error {
	return outcome.Conflict(fmt.Errorf("ID %.200s %w by a job of kind %s", r.ID, ErrIDInUse, r.Kind))
}

package jobrecord

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const maxAttempts, maxAttemptError = 10, 300

// Delivery describes a message that has reached the handler of a job.
type Delivery struct {
	ID, Kind string
	// Incarnation is empty for a plain message, and for one that an earlier release has sent.
	Incarnation string
	Attempt     int
	Sent        time.Time
	Key, Digest string
	// Timer is the timer that the message was last stored as, if any.
	Timer string
	// Repeated says that the job may have another message, and Spare that this one is obsolete once the record is gone.
	Repeated, Spare bool
	// Replayed says that the message has been a dead letter.
	Replayed bool
	// Refusal says why the start of the message could not take its ID. Such a message arrives only after a replay.
	Refusal string
}

// IsRefused reports whether the message is that of a refused start, and has not become the job r since.
func (d Delivery) IsRefused(r *Record) bool {
	return d.Refusal != "" && d.Incarnation != r.Notes.Incarnation
}

// isLeftover reports whether the message belongs to a job that is gone, given the record under its ID. A first message
// without any record is not: it creates the record, so that the loss of a record does not lose the work.
func (d Delivery) isLeftover(r *Record) bool {
	switch {
	case r.State == "":
		return d.Timer != "" || d.Spare || d.Incarnation != "" && r.Tombstone && !d.IsRefused(r)
	case r.IsOtherIncarnation(d.Incarnation):
		return true
	case d.Timer != "" && d.Incarnation == "":
		// The first releases drop the incarnation of a final job, and a job without a record gets a new one.
		return !strings.HasPrefix(d.Timer, r.Notes.Incarnation+"-") && !slices.Contains(r.Digests, d.Digest)
	}
	// An earlier release has repeated the start with another body, although the job has a message. Or the job has replaced
	// one that was sent as a plain message.
	return (d.Repeated || r.Life.Replaced != nil) && d.Incarnation == "" && r.IsUntouched() && r.Notes.Incarnation != "" && !r.HasDigest(d.Digest)
}

// IsOnlyMessage reports whether the job is known to have no other message.
func (d Delivery) IsOnlyMessage() bool { return d.Incarnation != "" && !d.Repeated && !d.Spare }

// IsNewWork reports whether the message was sent without knowledge of a job that has ended, and not as a part of it.
func (d Delivery) IsNewWork(r *Record) bool {
	if d.Incarnation != "" || d.Timer != "" || d.Repeated {
		return false
	}
	if r.Sent != 0 {
		return r.Sent != d.Sent.UnixMilli()
	}
	return d.Sent.After(r.Changed)
}

// Mark changes whenever a run writes a record.
type Mark struct {
	run, timer, round        string
	attempt, steps, children int
	paged                    bool
}

// Mark returns the mark of the record.
func (r *Record) Mark() Mark {
	return Mark{r.Run, r.Notes.Wait.Timer, r.Life.Round, r.Attempt, len(r.Steps), len(r.Children), r.Notes.Paged}
}

// Begin starts a run for a message. A short run stores it only together with its outcome.
type Begin struct {
	Delivery
	// Run identifies the run, and NewIncarnation is for a job that has none yet.
	Run, NewIncarnation string
	// Loaded is the mark of the record from which the run has taken its checkpoints.
	Loaded Mark
	// Busy says that the run which the record names is known to be alive.
	Busy bool

	Node            string
	NodeIncarnation uint64
	Labels          map[string]string // of the message
	Body            *Body
	Retention       time.Duration
	DiscardInput    bool
	KeepsInput      bool
}

func (e Begin) apply(r *Record, now time.Time) error {
	if err := e.check(r, now); err != nil {
		return err
	}
	if r.State == "" {
		*r = Record{ID: e.ID, Kind: e.Kind, StartedBy: NoHandler, Keep: r.Keep, Created: now.UnixMilli()}
	}
	if r.State == Running && r.Flow.Undo.Armed { // The undos must also wait for children that the crashed run has not stored.
		r.Life.Unlisted = true
	}
	continues := r.State == Waiting && len(r.Attempts) > 0 && r.Attempts[len(r.Attempts)-1].Failed == 0
	*r = Record{
		ID:              r.ID,
		Kind:            r.Kind,
		Labels:          r.Labels,
		State:           Running,
		Node:            e.Node,
		NodeIncarnation: e.NodeIncarnation,
		Run:             e.Run,
		Attempt:         e.Attempt,
		MaxAttempts:     r.MaxAttempts,
		Progress:        r.Progress,
		Checkpoints:     r.Checkpoints,
		Retention:       e.Retention,
		DiscardInput:    e.DiscardInput,
		Keep:            r.Keep,
		Input:           r.Input.Or(Input{Body: e.Body}),
		Digests:         r.Digests,
		StartedBy:       r.StartedBy,
		Key:             e.Key,
		Doubled:         r.MayHaveTwoMessages() || e.Repeated,
		Reopened:        r.Reopened,
		Letter:          r.Letter,
		Created:         r.Created,
		Attempts:        r.Attempts,
		Notes:           r.Notes,
		Flow:            r.Flow,
		Life:            r.Life,
	}
	if r.Life.Stale != nil { // A run performs Effects.RemoveStale before its first write.
		r.Life.Stale = nil
		r.Life.Removed = r.Flow.ListReceived()
	}
	r.Life.KeepsInput = r.Life.KeepsInput || e.KeepsInput
	r.Flow.Undo.InLetter = false
	if r.IsUndoing() && e.Attempt == 1 {
		r.Flow.Undo.Begun = true
	}
	r.Notes.Incarnation = e.NewIncarnation
	r.addDigest(e.Digest)
	if r.Labels == nil {
		r.Labels = e.Labels
	}
	if e.Incarnation == "" {
		r.Sent = e.Sent.UnixMilli()
	}
	if e.Replayed { // An earlier release does not say so when it replays a dead letter.
		r.Reopened = max(r.Reopened, e.Sent.UnixMilli())
	}
	if !continues { // A run after a wait or a snooze belongs to the same entry of the timeline.
		r.addAttempt(now)
	}
	return nil
}

// check decides whether the message may run the job.
func (e Begin) check(r *Record, now time.Time) error {
	switch {
	case e.IsRefused(r) && r.State != "":
		return errors.New(e.Refusal)
	case e.isLeftover(r):
		return ErrLeftover
	case r.State == "":
		return nil
	case r.Kind != e.Kind:
		return fmt.Errorf("ID %.200s %w by a job of kind %s", e.ID, ErrIDInUse, r.Kind)
	case r.State == Canceled:
		return ErrCanceled
	case r.IsFinal():
		return ErrEnded
	case r.State == Failed && !r.Lost && (!e.Replayed || !e.Sent.After(r.Changed)):
		return ErrFailed
	case e.Busy, r.Mark() != e.Loaded, r.IsOtherIncarnation(e.NewIncarnation):
		return ErrRunning
	case r.IsSuspended() && !r.HasWaitRunOut(e.Timer, now):
		return ErrSuspended
	}
	return nil
}

func (r *Record) addAttempt(now time.Time) {
	all := append(slices.Clip(r.Attempts), Attempt{Number: r.Attempt, Node: r.Node, Began: now.UnixMilli()})
	if len(all) > maxAttempts {
		all = slices.Delete(all, 1, 2)
	}
	r.Attempts = all
}

// failAttempt records the error of the current attempt in the timeline.
func (r *Record) failAttempt(now time.Time) {
	if len(r.Attempts) == 0 {
		return
	}
	r.Attempts = slices.Clone(r.Attempts)
	last := &r.Attempts[len(r.Attempts)-1]
	last.Failed = now.UnixMilli()
	last.Step = r.Step
	last.Error = Truncate(r.Error, maxAttemptError)
}

// RunEvent is an event that only the run which owns the job can cause. It is always a part of a [Save], which checks that.
type RunEvent interface {
	applyInRun(r *Record, now time.Time)
}

// Save stores what a run has done so far. Without any data, it shows that the run is alive.
type Save struct {
	Run string
	// Progress replaces the job's progress unless it is nil. If it is empty, the job has none.
	Progress json.RawMessage
	Add      Checkpoints
	// Body replaces the kept body, because a later start was merged into the run.
	Body *Body
	// Paged moves later checkpoints to pages, of which Pages are known to be stored.
	Paged bool
	Pages int
	// Received is how many values the job has taken from each queue, and PushesExpire is set if the rest was renewed.
	Received     map[string]int
	PushesExpire time.Time
	// Taken holds the keys of the signals that the handler has received.
	Taken []string
	// Step replaces [Record.Step].
	Step string
	// Then happens after all of the above, unless it is nil.
	Then RunEvent
}

func (e Save) apply(r *Record, now time.Time) error {
	switch {
	case r.State == Canceled:
		return ErrCanceled
	case r.IsFinal():
		return ErrEnded
	case r.State == "":
		return ErrNotFound
	case r.Run != e.Run || e.Run == "":
		return ErrRunning
	}
	r.Step = e.Step
	r.State = Running // An earlier release can mark the job as failed or waiting without taking it from its run.
	if e.Progress != nil {
		r.Progress = e.Progress
	}
	if !e.Add.IsEmpty() && !r.endsWith(e.Add) {
		r.Checkpoints = Merge(r.Checkpoints, e.Add)
	}
	r.Input.Body = cmp.Or(e.Body, r.Input.Body)
	r.Flow.setReceived(e.Received)
	r.markTaken(e.Taken)
	if !e.PushesExpire.IsZero() {
		r.Flow.PushesExpire = e.PushesExpire
	}
	r.Notes.Paged = r.Notes.Paged || e.Paged
	r.Notes.Pages = max(r.Notes.Pages, e.Pages)
	if e.Then != nil {
		e.Then.applyInRun(r, now)
	}
	return nil
}

// endsWith reports whether c was the last addition, which happens if the reply to its write was lost.
func (r *Record) endsWith(c Checkpoints) bool {
	isSuffix := func(all, last []Checkpoint) bool {
		return len(last) <= len(all) && slices.Equal(all[len(all)-len(last):], last)
	}
	for key := range c.Steps {
		if data, ok := r.Steps[key]; !ok || IsPlaceholder(key, data) {
			return false
		}
	}
	return isSuffix(r.Finished, c.Finished) && isSuffix(r.Children, c.Children)
}

// Finish stores the result of a run, or restarts the job if it has values of PushOrStart left.
type Finish struct {
	Result json.RawMessage
	Usage  Usage
}

func (e Finish) applyInRun(r *Record, now time.Time) {
	if _, owes := r.FindOwedQueue(); owes {
		r.restart(e.Usage, now)
		return
	}
	r.end(Done)
	r.Result = e.Result
}

// Reject fails the job for good, with a code below 500.
type Reject struct {
	Code  int
	Error string
}

func (e Reject) applyInRun(r *Record, now time.Time) {
	r.fail(e.Code, e.Error)
	r.failAttempt(now)
}

// FailAttempt ends a run with an error. The job's message is retried or becomes a dead letter.
type FailAttempt struct {
	Error string
	Delay time.Duration // zero if the retry policy decides
	// RetryAt and MaxAttempts are those of [Record], and Undo is the key of the undo that has failed, if one has.
	RetryAt     time.Time
	MaxAttempts int
	Undo        string
}

func (e FailAttempt) applyInRun(r *Record, now time.Time) {
	r.pause(DueAfter(now, e.Delay))
	r.Error = e.Error
	r.RetryAt = e.RetryAt
	r.MaxAttempts = e.MaxAttempts
	r.Flow.Undo.Failing = e.Undo
	r.failAttempt(now)
}

// Snooze ends a run without an outcome.
type Snooze struct{ Delay time.Duration }

func (e Snooze) applyInRun(r *Record, now time.Time) {
	r.pause(DueAfter(now, e.Delay))
	r.Snoozed = true
}

package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
)

// Detail is a job together with its history, as returned by [Inspect].
type Detail struct {
	Job
	// Due is when a waiting job runs because its delay, a RetryAfter or its wait is over. It is zero for other jobs,
	// and during the backoff of a retry policy.
	Due time.Time `json:"due,omitzero"`
	// DeadLetter is the Seq of the job's dead letter, or 0 if it has none. The ID of a dead letter is that of its job.
	DeadLetter uint64 `json:"dead_letter,omitempty"`
	// Parent is the ID of the job whose handler started this one.
	Parent string `json:"parent,omitempty"`
	// Timeline holds the job's latest 1,000 events, oldest first. It has the first attempt and the last nine.
	Timeline []Event `json:"timeline"`
	// Omitted is the number of earlier events that did not fit in Timeline.
	Omitted int `json:"omitted,omitempty"`
}

// Event is an entry in the timeline of a job.
type Event struct {
	// Time is when the event happened, by the clock of the node that recorded it. It is zero for a step that an earlier
	// release has stored.
	Time time.Time `json:"time,omitzero"`
	// Type says what happened.
	Type EventType `json:"type"`
	// Name is the name of a step, a sleep or a signal, the ID of a child, or what a job waits for, as in Job.WaitsFor.
	Name string `json:"name,omitempty"`
	// Attempt is the number of the attempt, for an attempt, an error or a step.
	Attempt int `json:"attempt,omitempty"`
	// Node is the ID of the node that ran an attempt.
	Node string `json:"node,omitempty"`
	// Error is the beginning of the error of an attempt, or the reason why a job has failed.
	Error string `json:"error,omitempty"`
	// Until is when a wait ended, or when the current wait ends at the latest.
	Until time.Time `json:"until,omitzero"`
}

// EventType is the type of an [Event]. Later releases may add types.
type EventType string

// The types of events.
const (
	EventCreated  EventType = "created"  // Start created the job
	EventAttempt  EventType = "attempt"  // an attempt began
	EventError    EventType = "error"    // an attempt failed
	EventStep     EventType = "step"     // a step stored its result
	EventSleep    EventType = "sleep"    // a sleep began
	EventWait     EventType = "wait"     // a wait for a signal or for other jobs began
	EventSignal   EventType = "signal"   // a signal arrived
	EventTimeout  EventType = "timeout"  // the wait for a signal timed out
	EventChild    EventType = "child"    // the handler started another job
	EventDone     EventType = "done"     // the job is done
	EventFailed   EventType = "failed"   // the job has failed
	EventCanceled EventType = "canceled" // the job was canceled
)

const maxEvents, maxAttempts, maxAttemptError = 1000, 10, 300

// history is the part of a record that only the timeline needs. It travels with writes that happen anyway.
type history struct {
	Created  int64     `json:"created,omitempty"` // in Unix milliseconds, like the times of an attempt
	Attempts []attempt `json:"attempts,omitempty"`
}

type attempt struct {
	Number int    `json:"n"`
	Node   string `json:"node"`
	Began  int64  `json:"at"`
	Failed int64  `json:"failed,omitempty"`
	Error  string `json:"error,omitempty"`
}

// beginAttempt records the start of a run, unless it continues an attempt after a wait or a snooze.
func (j *record) beginAttempt(previous State, now time.Time) {
	if n := len(j.Attempts); n > 0 && previous == Waiting && j.Attempts[n-1].Failed == 0 {
		return
	}
	all := append(slices.Clone(j.Attempts), attempt{Number: j.Attempt, Node: j.Node, Began: now.UnixMilli()})
	if len(all) > maxAttempts {
		all = slices.Delete(all, 1, 2)
	}
	j.Attempts = all
}

// failAttempt records the error of the current attempt.
func (j *record) failAttempt(now time.Time) {
	if n := len(j.Attempts); n > 0 {
		j.Attempts = slices.Clone(j.Attempts) // Copies of the record share the slice.
		j.Attempts[n-1].Failed, j.Attempts[n-1].Error = now.UnixMilli(), truncateText(j.Error, maxAttemptError)
	}
}

// Inspect returns a job with its timeline and its dead letter. It costs more than [Get], so use that to poll a job. The
// error wraps [ErrNotFound] if no job has this ID.
func Inspect(ctx context.Context, n *cluster.Node, id string) (Detail, error) {
	d, err := store{n}.inspectJob(ctx, id)
	if err != nil {
		return Detail{}, fmt.Errorf("jobs: inspect: %w", err)
	}
	return d, nil
}

func (s store) inspectJob(ctx context.Context, id string) (d Detail, err error) {
	j, err := s.findJob(ctx, id)
	if err != nil {
		return d, err
	}
	all, err := s.readCheckpoints(ctx, &j)
	if err != nil {
		return d, err
	}
	events := buildTimeline(&j, all)
	omitted := max(len(events)-maxEvents, 0)
	d = Detail{Job: j.Job, Parent: j.notes.Parent, Timeline: append([]Event{}, events[omitted:]...), Omitted: omitted}
	if j.State == Waiting && time.Until(j.Due) > 0 {
		d.Due = j.Due
	}
	d.DeadLetter, err = s.findDeadLetter(ctx, &j)
	return d, err
}

// buildTimeline returns the events of a job, oldest first. all holds its checkpoints.
func buildTimeline(j *record, all checkpoints) (events []Event) {
	if j.Created != 0 {
		events = append(events, Event{Time: fromMillis(j.Created), Type: EventCreated})
	}
	steps := listCheckpoints(all)
	for _, a := range j.Attempts {
		events = append(events, Event{Time: fromMillis(a.Began), Type: EventAttempt, Attempt: a.Number, Node: a.Node})
		if a.Failed == 0 {
			continue
		}
		// The sort below is stable, so this keeps a step before an error of the same millisecond.
		for ; len(steps) > 0 && steps[0].Time.UnixMilli() <= a.Failed; steps = steps[1:] {
			events = append(events, steps[0])
		}
		events = append(events, Event{Time: fromMillis(a.Failed), Type: EventError, Attempt: a.Number, Error: a.Error})
	}
	events = slices.Concat(events, listWaits(j), steps)
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	if j.State.Ended() {
		last := Event{Time: j.Changed, Type: EventType(j.State)}
		if j.State == Failed {
			last.Error = truncateText(j.Error, maxListedText)
		}
		events = append(events, last)
	}
	for i := range events {
		events[i].Name = truncateText(events[i].Name, maxListedText)
	}
	return events
}

// listCheckpoints returns the events of the children, the steps, and the sleeps and waits for jobs that are over.
func listCheckpoints(all checkpoints) (events []Event) {
	untimed := maps.Clone(all.Steps)
	for _, c := range all.Finished {
		if c.Type == typeStep {
			delete(untimed, c.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(untimed)) {
		if !strings.HasPrefix(name, reservedPrefix) {
			events = append(events, Event{Type: EventStep, Name: name})
		}
	}
	for _, c := range all.Children {
		events = append(events, Event{Time: fromMillis(c.At), Type: EventChild, Name: c.Name})
	}
	for _, c := range all.Finished {
		switch {
		case c.Type == typeStep:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventStep, Name: c.Name, Attempt: c.Attempt})
		case c.Since == 0: // The job did not have to wait.
		case c.Type == typeSleep:
			events = append(events, Event{Time: fromMillis(c.Since), Type: EventSleep, Name: c.Name, Until: fromMillis(c.At)})
		default:
			events = append(events, Event{Time: fromMillis(c.Since), Type: EventWait, Name: "jobs", Until: fromMillis(c.At)})
		}
	}
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return events
}

// listWaits returns the events of the signals and of the current wait.
func listWaits(j *record) (events []Event) {
	for _, name := range slices.Sorted(maps.Keys(j.notes.Signals)) {
		s, outcome := j.notes.Signals[name], EventSignal
		if s.TimedOut {
			outcome = EventTimeout
		}
		if s.Since != 0 {
			events = append(events, Event{Time: fromMillis(s.Since), Type: EventWait, Name: "signal " + name, Until: fromMillis(s.At)})
		}
		events = append(events, Event{Time: fromMillis(s.At), Type: outcome, Name: name})
	}
	w := j.notes.Wait
	_, signaled := j.notes.Signals[w.Name]
	switch {
	case j.WaitsFor == "" || w.Type == typeSignal && signaled:
	case w.Type == typeSleep:
		events = append(events, Event{Time: w.Since, Type: EventSleep, Name: w.Name, Until: w.Until})
	case w.Type == typeSignal:
		events = append(events, Event{Time: w.Since, Type: EventWait, Name: j.WaitsFor, Until: w.Until})
	default: // The timer of this wait only polls the other jobs.
		events = append(events, Event{Time: w.Since, Type: EventWait, Name: j.WaitsFor})
	}
	return events
}

func fromMillis(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

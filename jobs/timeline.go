package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

// Detail is a job together with its history, as returned by [Inspect].
type Detail struct {
	Job
	// Due is when a waiting job runs because its delay, a RetryAfter or its wait is over. It is zero for other jobs,
	// and during the backoff of a retry policy: see NextRun.
	Due time.Time `json:"due,omitzero"`
	// Cases lists what a job that is suspended in AwaitAny waits for, such as "signal paid", "push item" or "job 17".
	Cases []string `json:"cases,omitempty"`
	// Shapes has an example of the JSON that each awaited signal needs, by name. In it, null stands for any value, and
	// an empty object for one with any fields. An example that exceeds 1 KiB is missing or empty.
	Shapes map[string]string `json:"shapes,omitempty"`
	// Undos holds the names of the undos that have yet to run unless the job succeeds, in alphabetical order.
	Undos []string `json:"undos,omitempty"`
	// FailingUndo is the one of them in which the last attempt has failed. See the function SkipUndo.
	FailingUndo string `json:"failing_undo,omitempty"`
	// Input is the encoded message of the job, if the function Input would return it and it is text.
	Input string `json:"input,omitempty"`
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
	// Time is when the event happened, by the clock of the NATS server. It is zero for a step that an earlier
	// release has stored.
	Time time.Time `json:"time,omitzero"`
	// Type says what happened.
	Type EventType `json:"type"`
	// Name is the name of a step, an undo, a wait, a signal or a queue, the ID of a child, what a job waits for, as in
	// Job.WaitsFor, the case that it has received, as in Detail.Cases, or the state that it gets after its undos.
	Name string `json:"name,omitempty"`
	// Attempt is the number of the attempt, for an attempt, an error or a step.
	Attempt int `json:"attempt,omitempty"`
	// Node is the ID of the node that ran an attempt.
	Node string `json:"node,omitempty"`
	// Error is the beginning of the error of an attempt, the reason why a job has failed, or why the value of a
	// signal could not be decoded.
	Error string `json:"error,omitempty"`
	// Until is when a wait ended, or when the current wait ends at the latest.
	Until time.Time `json:"until,omitzero"`
	// Began is when a step or an undo began, if it took at least a millisecond.
	Began time.Time `json:"began,omitzero"`
	// Value is the JSON of a step's result, of a signal or of a pushed value. After 4 KiB, it is cut off with "…". Only
	// the latest 256 KiB of a timeline are included, and a job that has ended for good keeps up to 1 KiB.
	Value string `json:"value,omitempty"`
	// Unreceived marks a signal that no wait has taken so far.
	Unreceived bool `json:"unreceived,omitempty"`
}

// EventType is the type of an [Event]. Later releases may add types.
type EventType string

// The types of events.
const (
	EventCreated   EventType = "created"   // Start created the job
	EventAttempt   EventType = "attempt"   // an attempt began
	EventError     EventType = "error"     // an attempt of the job or of a TryStep failed; Name is the step, if any
	EventStep      EventType = "step"      // a step stored its result
	EventSleep     EventType = "sleep"     // a sleep began
	EventWait      EventType = "wait"      // any other wait began
	EventSignal    EventType = "signal"    // a signal arrived
	EventTimeout   EventType = "timeout"   // a wait timed out
	EventReceived  EventType = "received"  // a case of AwaitAny has won
	EventDropped   EventType = "dropped"   // the job has not received a signal, or values that were pushed to it
	EventUndoing   EventType = "undoing"   // the job has stopped running forward
	EventUndo      EventType = "undo"      // an undo has succeeded
	EventSkipped   EventType = "skipped"   // SkipUndo has given up on an undo
	EventChild     EventType = "child"     // the handler started another job
	EventContinued EventType = "continued" // the handler called Continue, which discarded the earlier events
	EventRestarted EventType = "restarted" // PushOrStart began another run; Name and Error say how the previous one ended
	EventDone      EventType = "done"      // the job is done
	EventFailed    EventType = "failed"    // the job has failed; Name is the step, if any
	EventCanceled  EventType = "canceled"  // the job was canceled
)

const maxEvents = 1000

// Inspect returns a job with its timeline and its dead letter. It costs more than [Get], so use that to poll a job. The
// error wraps [ErrNotFound] if no job has this ID.
func Inspect(ctx context.Context, n *cluster.Node, id string) (Detail, error) {
	d, err := storeOf(n).inspectJob(ctx, id)
	if err != nil {
		return Detail{}, fmt.Errorf("jobs: inspect: %w", err)
	}
	return d, nil
}

func (s *store) inspectJob(ctx context.Context, id string) (d Detail, err error) {
	j, err := s.findJobWithInput(ctx, id)
	if err != nil {
		return d, err
	}
	all, err := s.records.ReadCheckpoints(ctx, &j)
	if err != nil {
		return d, err
	}
	events := buildTimeline(&j, all)
	omitted := max(len(events)-maxEvents, 0)
	d = Detail{Job: s.describeFully(ctx, &j), Parent: j.Notes.Parent, Timeline: append([]Event{}, events[omitted:]...), Omitted: omitted}
	if d.State == Waiting && j.Due.After(s.now()) && (j.WaitsFor == "" || d.WaitsFor != "") {
		d.Due = j.Due
	}
	if d.Reason == string(jobrecord.TypeAny) {
		d.Due = j.Flow.Any.Deadline
		d.Cases = listCases(j.Flow.Any)
	}
	if d.WaitsFor != "" {
		d.Shapes = listShapes(&j)
	}
	if body := j.CurrentBody(); body != nil {
		d.Input = body.Text
	}
	undos := listPendingUndos(&j, all.Steps)
	d.Undos = undos[:min(len(undos), maxEvents)]
	if slices.Contains(undos, j.Flow.Undo.Failing) {
		d.FailingUndo = j.Flow.Undo.Failing
	}
	if d.DeadLetter, err = s.findDeadLetter(ctx, &j); err != nil {
		return d, err
	}
	d.Actions = slices.DeleteFunc(d.Actions, func(a string) bool { return s.isBlocked(ctx, &j, &d, a) })
	return d, nil
}

// isBlocked reports whether something outside of a job's record prevents an action.
func (s *store) isBlocked(ctx context.Context, j *record, d *Detail, action string) bool {
	if action == jobrecord.ActionDelete.String() {
		return errors.Is(s.checkParent(ctx, j), ErrNotEnded)
	}
	return j.NeedsDeadLetter() && d.DeadLetter == 0 || action == jobrecord.ActionSkipUndo.String() && len(d.Undos) == 0
}

func listCases(w jobrecord.AnyWait) (cases []string) {
	for _, list := range []struct {
		source source
		names  []string
	}{{sourceSignal, w.Signals}, {sourcePush, w.Queues}, {sourceJob, w.Jobs}} {
		for _, name := range list.names {
			cases = append(cases, string(list.source)+" "+jobrecord.Truncate(name, maxListedText))
		}
	}
	return cases
}

// buildTimeline returns the events of a job, oldest first. all holds its checkpoints.
func buildTimeline(j *record, all jobrecord.Checkpoints) (events []Event) {
	if j.Created != 0 {
		events = append(events, Event{Time: fromMillis(j.Created), Type: EventCreated})
	}
	events = append(events, listEarlierRounds(j)...)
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
		events = append(events, Event{Time: fromMillis(a.Failed), Type: EventError, Name: a.Step, Attempt: a.Number, Error: a.Error})
	}
	events = slices.Concat(events, listWaits(j, all), steps)
	if u := j.Flow.Undo; u.Outcome != "" {
		events = append(events, Event{Time: fromMillis(u.Since), Type: EventUndoing, Name: string(u.Outcome), Error: jobrecord.Truncate(u.Error, maxListedText)})
	}
	slices.SortStableFunc(events, func(a, b Event) int { return a.sortTime().Compare(b.sortTime()) })
	if j.State.Ended() {
		events = append(events, listUnreceived(j, all)...)
		last := Event{Time: j.EndedAt(), Type: EventType(j.State)}
		if j.State == jobrecord.Failed {
			last.Name = j.Step
			last.Error = jobrecord.Truncate(j.Error, maxListedText)
		}
		events = append(events, last)
	}
	addValues(events, j, all)
	for i := range events {
		events[i].Name = jobrecord.Truncate(events[i].Name, maxListedText)
	}
	return events
}

// sortTime puts a wait that has lasted after the other events of its first millisecond, because the job did nothing during it.
func (e Event) sortTime() time.Time {
	if e.Until.After(e.Time) {
		return e.Time.Add(time.Nanosecond)
	}
	return e.Time
}

// listCheckpoints returns the events of the children, the steps, and the sleeps and waits for jobs that are over.
func listCheckpoints(all jobrecord.Checkpoints) (events []Event) {
	untimed := maps.Clone(all.Steps)
	for _, c := range all.Finished {
		if c.Type == jobrecord.TypeStep {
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
		case c.Type == jobrecord.TypeStep:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventStep, Name: c.Name, Attempt: c.Attempt, Began: beginOf(c)})
		case c.Type == jobrecord.TypeUndo && c.Note == jobrecord.NoteSkipped:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventSkipped, Name: c.Name})
		case c.Type == jobrecord.TypeUndo:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventUndo, Name: c.Name, Attempt: c.Attempt, Began: beginOf(c)})
		case c.Type == jobrecord.TypeRetry:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventError, Name: c.Name, Attempt: c.Attempt, Error: c.Note})
		case c.Type == jobrecord.TypeSkip:
			events = append(events, Event{Time: fromMillis(c.At), Type: EventDropped, Name: c.Name, Error: describeSkip(c)})
		case c.Type == jobrecord.TypeAny:
			events = append(events, listDecision(c, findPushedValue(c.Name, all.Steps))...)
		case c.Since == 0: // The job did not have to wait.
		case c.Type == jobrecord.TypeSleep:
			events = append(events, Event{Time: fromMillis(c.Since), Type: EventSleep, Name: c.Name, Until: fromMillis(c.At)})
		default:
			events = append(events, Event{Time: fromMillis(c.Since), Type: EventWait, Name: "jobs", Until: fromMillis(c.At)})
		}
	}
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return events
}

func describeSkip(c jobrecord.Checkpoint) string { return "a value was skipped: " + c.Note }

func beginOf(c jobrecord.Checkpoint) time.Time {
	if c.Since == 0 {
		return time.Time{}
	}
	return fromMillis(c.Since)
}

// listDecision returns the events of a wait of AwaitAny that is over.
func listDecision(c jobrecord.Checkpoint, value string) (events []Event) {
	at := fromMillis(c.At)
	if c.Since != 0 {
		events = append(events, Event{Time: fromMillis(c.Since), Type: EventWait, Name: "any " + c.Name, Until: at})
	}
	if c.Note == "" {
		return append(events, Event{Time: at, Type: EventTimeout, Name: c.Name})
	}
	return append(events, Event{Time: at, Type: EventReceived, Name: c.Note, Value: value})
}

// listEarlierRounds returns what remains of the timeline from before the last continuation or restart.
func listEarlierRounds(j *record) (events []Event) {
	for _, c := range j.Life.Dropped {
		events = append(events, Event{Time: fromMillis(c.At), Type: EventDropped, Name: c.Name, Error: c.Note})
	}
	switch c := j.Life.Began; c.Type {
	case jobrecord.TypeContinue:
		events = append(events, Event{Time: fromMillis(c.At), Type: EventContinued})
	case jobrecord.TypeRestart:
		events = append(events, Event{Time: fromMillis(c.At), Type: EventRestarted, Name: c.Name, Error: c.Note})
	}
	return events
}

// listUnreceived returns an event for each signal and each queue that a job which has ended has left unreceived.
func listUnreceived(j *record, all jobrecord.Checkpoints) (events []Event) {
	for _, c := range j.ListUnreceived() {
		if c.Type != jobrecord.TypeSignal || isUnreceived(j, all, c.Name) {
			events = append(events, Event{Time: j.Changed, Type: EventDropped, Name: c.Name, Error: c.Note})
		}
	}
	return events
}

// isUnreceived reports whether no wait has taken the signal with a key.
func isUnreceived(j *record, all jobrecord.Checkpoints, key string) bool {
	// A cancellation can come between the decision of a wait and the next write of the record.
	isDecision := func(d jobrecord.Checkpoint) bool {
		return d.Type == jobrecord.TypeAny && d.Note == string(sourceSignal)+" "+key
	}
	s := j.Notes.Signals[key]
	return s.Unread && (s.Late || !slices.ContainsFunc(all.Finished, isDecision))
}

// listWaits returns the events of the signals and of the current wait.
func listWaits(j *record, all jobrecord.Checkpoints) (events []Event) {
	for _, name := range slices.Sorted(maps.Keys(j.Notes.Signals)) {
		s, outcome := j.Notes.Signals[name], EventSignal
		if s.TimedOut {
			outcome = EventTimeout
		}
		if s.Since != 0 && s.Mismatch == "" {
			events = append(events, Event{Time: fromMillis(s.Since), Type: EventWait, Name: "signal " + name, Until: fromMillis(s.At)})
		}
		events = append(events, Event{
			Time: fromMillis(s.At), Type: outcome, Name: name, Error: s.Mismatch, Unreceived: isUnreceived(j, all, name),
		})
	}
	w := j.Notes.Wait
	switch {
	case !j.IsSuspended():
	case w.Type == jobrecord.TypeSleep:
		events = append(events, Event{Time: w.Since, Type: EventSleep, Name: w.Name, Until: w.Until})
	case w.Type == jobrecord.TypeSignal, w.Type == jobrecord.TypeRetry:
		events = append(events, Event{Time: w.Since, Type: EventWait, Name: j.WaitsFor, Until: w.Until})
	case w.Type == jobrecord.TypeAny:
		events = append(events, Event{Time: w.Since, Type: EventWait, Name: j.WaitsFor, Until: j.Flow.Any.Deadline})
	default: // The timer of this wait only polls the other jobs.
		events = append(events, Event{Time: w.Since, Type: EventWait, Name: j.WaitsFor})
	}
	return events
}

// maxValueBytes limits one value in a timeline, and maxValuesBytes all of them.
const maxValueBytes, maxValuesBytes = 4 << 10, 256 << 10

// addValues sets the values of the latest steps and signals. The names of the events must still be their keys.
func addValues(events []Event, j *record, all jobrecord.Checkpoints) {
	steps, space := maps.Clone(all.Steps), maxValuesBytes
	for _, c := range all.Finished {
		if c.Type == jobrecord.TypeStep && c.Note == jobrecord.NoteNoResult {
			delete(steps, c.Name)
		}
	}
	for i, e := range slices.Backward(events) {
		var value json.RawMessage
		switch {
		case space <= 0:
			return
		case e.Type == EventStep:
			value = j.FindValue(jobrecord.TypeStep, e.Name, steps)
		case e.Type == EventSignal:
			value = j.FindValue(jobrecord.TypeSignal, e.Name, steps)
		case e.Type == EventReceived:
			value = json.RawMessage(e.Value)
		}
		events[i].Value = shortenValue(value)
		space -= len(events[i].Value)
	}
}

func shortenValue(value []byte) string {
	if len(value) > maxValueBytes {
		return jobrecord.Truncate(string(value[:maxValueBytes]), maxValueBytes) + "…"
	}
	return string(value)
}

// findPushedValue returns the value that a wait of AwaitAny has taken from a queue, if it is still stored.
func findPushedValue(key string, steps map[string]json.RawMessage) string {
	var d decision
	_ = json.Unmarshal(steps[decisionPrefix+key], &d) // A final job has no decisions.
	return string(d.Value)
}

// listPendingUndos returns the names of the undos that the handler has reached, and that have not succeeded.
func listPendingUndos(j *record, steps map[string]json.RawMessage) (names []string) {
	if failing := j.Flow.Undo.Failing; failing != "" && !j.IsFinal() { // After a crash, only the replay may have reached it.
		steps = jobrecord.WithEntry(steps, reachedPrefix+failing, nil)
	}
	for _, key := range slices.Sorted(maps.Keys(steps)) {
		if name, ok := strings.CutPrefix(key, reachedPrefix); ok && steps[undonePrefix+name] == nil {
			names = append(names, name)
		}
	}
	return names
}

// listShapes returns the shapes of the signals that a suspended job waits for.
func listShapes(j *record) map[string]string {
	switch w := j.Notes.Wait; {
	case w.Type == jobrecord.TypeAny:
		return j.Flow.Any.Shapes
	case w.Shape != "":
		return map[string]string{w.Name: w.Shape}
	}
	return nil
}

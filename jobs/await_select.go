package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/jsonshape"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// A job usually keeps one timer name for consecutive waits of AwaitAny, so that each of the jobs that it awaits is written to
// once, and not once per wait. Any of those jobs can therefore fire the timer, and its arrival does not mean that the wait
// has run out: only the clock does.

// timerTolerance is how early the timer of a wait may arrive, by this node's estimate, and still end it.
const timerTolerance = 100 * time.Millisecond

// maxShapes is how many signals of one wait get an example of their value.
const maxShapes = 8

// selection decides one wait of AwaitAny.
type selection struct {
	*run
	wait     jobrecord.AnyWait
	cases    []Case
	hasBegun bool   // whether an earlier run was suspended in this wait
	mismatch string // describes a signal that has the wrong type
}

// candidate is a case that is ready.
type candidate struct {
	Case
	at time.Time
	// order is a revision of the bucket. It orders signals and values among each other, and jobs among each other.
	order    uint64
	decision decision
	outcome  jobOutcome
	mismatch string // why a pushed value cannot be decoded
}

// awaitedJob is what a run knows about a job that it has listed in a wait.
type awaitedJob struct {
	outcome jobOutcome
	ended   time.Time
	order   uint64
	stopsBy time.Time // see jobrecord.Record.StopsBy
	timer   string    // that its end fires for this job
}

func (r *run) newSelection(key string, timeout time.Duration, cases []Case) *selection {
	now := r.now().UTC()
	s := &selection{run: r, cases: cases}
	s.wait = jobrecord.AnyWait{Name: key, Since: now, Deadline: now.Add(min(max(timeout, 0), jobrecord.MaxDelay))}
	if begun := r.loaded.Flow.Any; begun.Name == key && !begun.Deadline.IsZero() {
		s.hasBegun = true
		s.wait.Since = begun.Since
		s.wait.Deadline = begun.Deadline
	}
	for _, c := range cases {
		switch c.source {
		case sourceSignal:
			s.wait.Signals = append(s.wait.Signals, c.key())
			if c.target != nil && len(s.wait.Shapes) < maxShapes {
				s.wait.Shapes = jobrecord.WithEntry(s.wait.Shapes, c.key(), jsonshape.Describe(reflect.TypeOf(c.target).Elem()))
			}
		case sourcePush:
			s.wait.Queues = append(s.wait.Queues, c.key())
		default:
			s.wait.Jobs = append(s.wait.Jobs, c.name)
		}
	}
	return s
}

// decide stores the outcome of the wait, or suspends the job.
func (s *selection) decide(ctx context.Context) (decision, error) {
	for isFresh := false; ; isFresh = true {
		isOver := s.isOver()
		if isOver || isFresh {
			// What has arrived since this run began must not be overtaken by the timeout, or by a job that has ended later.
			if err := s.refreshJobs(ctx, true); err != nil {
				return decision{}, err
			}
		}
		first, err := s.findFirstCase(ctx, isOver)
		hasWon := first != nil && (!isOver || !s.hasBegun || !first.at.After(s.wait.Deadline))
		until := s.wait.Deadline
		switch {
		case err != nil:
			return decision{}, err
		case hasWon && first.mismatch != "":
			if err := s.refuseValue(ctx, first); err != nil {
				return decision{}, err
			}
			until = s.now().UTC() // The value has used up the attempts, and a suspension resets them.
		case hasWon:
			return first.decision, s.saveOutcome(ctx, first)
		case isOver:
			return decision{}, s.saveOutcome(ctx, &candidate{})
		}
		if err := s.suspendForCases(ctx, until); !errors.Is(err, ErrEnded) {
			return decision{}, err
		}
	}
}

func (s *selection) isOver() bool {
	tolerance := time.Duration(0)
	if s.hasBegun && s.waits.isOver {
		tolerance = min(timerTolerance, s.wait.Deadline.Sub(s.wait.Since)/100)
	}
	return !s.now().Add(tolerance).Before(s.wait.Deadline)
}

// findFirstCase returns the case that became ready first, or nil.
func (s *selection) findFirstCase(ctx context.Context, isOver bool) (*candidate, error) {
	if err := s.refreshJobs(ctx, false); err != nil {
		return nil, err
	}
	job := s.findFirstJob()
	if len(s.wait.Signals)+len(s.wait.Queues) == 0 {
		return job, nil
	}
	if job != nil || isOver {
		if err := s.writer.save(ctx, jobrecord.Save{}); err != nil { // This catches up with the record.
			return nil, err
		}
	}
	arrival, err := s.findFirstArrival(ctx)
	if err != nil || arrival == nil {
		return job, err
	}
	if job != nil && (job.order <= arrival.order && arrival.source == sourcePush || job.at.Before(arrival.at)) {
		return job, nil
	}
	return arrival, nil
}

// refreshJobs reads the jobs of the wait that this run has not read yet or, if all is set, has not seen end. A job that
// has ended since it was read did so after those that had ended by then.
func (s *selection) refreshJobs(ctx context.Context, all bool) error {
	ids := slices.DeleteFunc(slices.Clone(s.wait.Jobs), func(id string) bool {
		known, ok := s.outcomes.listed[id]
		return ok && (!all || known.outcome.State.Ended())
	})
	found := make([]awaitedJob, len(ids))
	err := flight.ForEach(jobstore.RequestsPerJob, len(ids), func(i int) error {
		if o, ok, _ := s.findOutcome(ids[i]); ok && s.outcomes.isSettled(ids[i]) {
			found[i].outcome = o
			return nil
		}
		j, err := s.readAwaited(ctx, ids[i])
		o := s.outcomeIfStopped(ctx, &j)
		found[i] = awaitedJob{o, j.EndedAt(), cmp.Or(j.EndRevision, j.Revision), j.StopsBy, j.Notes.Waiters[wire.JobKey(s.id)]}
		return err
	})
	if err != nil {
		return err
	}
	if s.outcomes.listed == nil {
		s.outcomes.listed = map[string]awaitedJob{}
	}
	for i, id := range ids {
		s.outcomes.listed[id] = found[i]
	}
	return nil
}

func (s *selection) findFirstJob() (first *candidate) {
	for _, c := range s.cases {
		if j := s.outcomes.listed[c.name]; c.source == sourceJob && j.outcome.State.Ended() && (first == nil || j.order < first.order) {
			first = &candidate{Case: c, at: j.ended, order: j.order, decision: decision{Case: c.id()}, outcome: j.outcome}
		}
	}
	return first
}

// findFirstArrival returns the oldest signal or value among the cases, or nil.
func (s *selection) findFirstArrival(ctx context.Context) (first *candidate, err error) {
	j := s.writer.currentRecord() // All cases are judged by one version of the record, or a later signal could overtake a value.
	for _, c := range s.cases {
		var ready *candidate
		switch c.source {
		case sourceSignal:
			ready, err = s.checkSignal(ctx, j, c)
		case sourcePush:
			ready, err = s.checkQueue(ctx, j, c)
		}
		if err != nil {
			return nil, err
		}
		if ready != nil && (first == nil || ready.arrivedBefore(first)) {
			first = ready
		}
	}
	return first, nil
}

func (c *candidate) arrivedBefore(other *candidate) bool {
	if c.order == 0 || other.order == 0 { // A node of format 2 has stored or rewritten the signal.
		return c.at.Before(other.at)
	}
	return c.order < other.order
}

func (s *selection) checkSignal(ctx context.Context, j *record, c Case) (*candidate, error) {
	signal, arrived := j.Notes.Signals[c.key()]
	if !arrived || signal.TimedOut {
		return nil, nil
	}
	mismatch := describeMismatch(c.decode(signal.Value, false))
	if mismatch != signal.Mismatch {
		if err := s.judgeSignal(ctx, c.key(), signal, mismatch); err != nil {
			return nil, err
		}
		if s.writer.currentRecord().Notes.Signals[c.key()].Digest != signal.Digest {
			return nil, nil // The value was replaced, which wakes the job again.
		}
	}
	if mismatch != "" {
		s.mismatch = jobrecord.ExplainMismatch(c.key(), mismatch)
		return nil, nil
	}
	return &candidate{Case: c, at: signal.ArrivedAt(), order: signal.Order, decision: decision{Case: c.id()}}, nil
}

func (s *selection) checkQueue(ctx context.Context, j *record, c Case) (*candidate, error) {
	for n := s.writer.listReceived()[c.key()]; n < j.Flow.Queues[c.key()].Pushed; n++ {
		head, err := s.records.ReadSlot(ctx, j, c.key(), n)
		if err != nil {
			return nil, err
		}
		taken := decision{Case: c.id(), Received: n + 1, Value: head.Value}
		ready := &candidate{Case: c, at: head.At, order: cmp.Or(head.Order, head.Revision), decision: taken}
		var problem string
		switch {
		case head.Revision == 0 && s.now().Before(j.Flow.PushesExpire):
			return nil, fmt.Errorf("value %d of queue %.200q is missing, although it has not expired", n, c.key())
		case head.Revision == 0:
			problem = "it has expired"
		case j.HasOutlived(head.Run): // Only an earlier release counts such a value.
			problem = "it was pushed to an earlier run, which had ended"
		default:
			ready.mismatch = describeMismatch(c.decode(head.Value, false))
			return ready, nil
		}
		s.node.Config().Log.Warn("a job skips a pushed value that is gone",
			"id", s.id, "kind", s.begin.Kind, "queue", c.key(), "err", problem, risk.Attr())
		if err := s.skipValue(ctx, ready, problem); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// saveOutcome stores the outcome of the wait. The zero candidate stands for its timeout.
func (s *selection) saveOutcome(ctx context.Context, winner *candidate) error {
	event := jobrecord.Checkpoint{
		Type: jobrecord.TypeAny, Name: s.wait.Name, At: s.now().UnixMilli(), Note: jobrecord.Truncate(winner.decision.Case, maxNoteBytes),
	}
	if s.hasBegun {
		event.Since = s.wait.Since.UnixMilli()
	}
	return s.saveDecision(ctx, decisionPrefix+s.wait.Name, winner, event)
}

func (s *selection) saveDecision(ctx context.Context, key string, c *candidate, event jobrecord.Checkpoint) error {
	data, err := json.Marshal(c.decision)
	if err != nil {
		return err
	}
	add := jobrecord.Checkpoints{Steps: map[string]json.RawMessage{key: data}, Finished: []jobrecord.Checkpoint{event}}
	if c.source == sourceJob && !s.outcomes.isSettled(c.name) {
		key, data, err := s.outcomes.encode(c.name, c.outcome)
		if err != nil {
			return err
		}
		add.Steps[key] = data
	}
	// A write to a page does not check the record, so two runs could take different values.
	if err := s.writer.claimJob(ctx); err != nil {
		return err
	}
	if err := s.writer.saveCheckpoints(ctx, add); err != nil || c.source != sourcePush {
		return err
	}
	s.writer.markReceived(c.key(), c.decision.Received)
	return nil
}

// chooseTimerName returns the name of the previous timer if that saves writes and is certainly safe, and otherwise a new one.
func (s *selection) chooseTimerName(ctx context.Context) string {
	last := s.loaded.Notes.Wait
	hasWoken := last.Type == jobrecord.TypeAny && last.Timer == s.begin.Timer // It is this run's message, so it is not stored.
	savesWrites := slices.ContainsFunc(s.wait.Jobs, func(id string) bool { return s.outcomes.listed[id].timer == last.Timer })
	if hasWoken && savesWrites && s.records.MayReuseTimer(ctx, s.timerDue) {
		return last.Timer
	}
	return s.waits.newTimerName()
}

// suspendForCases suspends the run until the given time at the latest. It returns ErrEnded if one of the jobs has just ended.
func (s *selection) suspendForCases(ctx context.Context, until time.Time) error {
	now := s.now().UTC()
	w := jobrecord.Wait{Type: jobrecord.TypeAny, Name: s.wait.Name, Timer: s.chooseTimerName(ctx), Since: s.wait.Since, Until: until}
	if poll := now.Add(pollInterval(now.Sub(w.Since))); len(s.wait.Jobs) > 0 && poll.Before(w.Until) {
		w.Until = poll
	}
	for _, id := range s.wait.Jobs {
		shortenForStopping(&w, s.outcomes.listed[id].stopsBy, now)
	}
	err := flight.ForEach(jobstore.RequestsPerJob, len(s.wait.Jobs), func(i int) error {
		id := s.wait.Jobs[i]
		if s.outcomes.listed[id].timer == w.Timer {
			return nil
		}
		_, err := s.records.Update(ctx, id, jobrecord.Await{Waiter: wire.JobKey(s.id), Timer: w.Timer})
		return err
	})
	if err != nil {
		return err
	}
	if size := len(fmt.Sprint(s.wait)); int64(size) > s.node.Conn().MaxPayload()/2 {
		return cluster.Permanent(fmt.Errorf("%w: the names of the cases have %d bytes", cluster.ErrTooLarge, size))
	}
	return s.suspend(jobrecord.Suspend{Wait: w, Any: &s.wait, Error: s.mismatch})
}

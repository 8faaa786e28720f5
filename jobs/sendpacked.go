package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
)

// jobsPerRound is how many jobs SendPacked starts concurrently. It completes one round before the next, so that it
// makes progress under a short deadline.
const jobsPerRound = 64

// SendPacked is like [cluster.Node.SendPacked], but also starts the jobs that [Pack] returned. Jobs and plain messages
// can be mixed, and keep their order. A job whose ID belongs to another kind becomes a dead letter.
//
// After an error, call SendPacked again with the messages that failed. Repeating a start with [Coalesce] or [Reusable]
// can add a run.
func SendPacked(ctx context.Context, n *cluster.Node, ms []cluster.Packed) error {
	if !slices.ContainsFunc(ms, func(m cluster.Packed) bool { return packedjob.Is(m.Data) }) {
		return n.SendPacked(ctx, ms)
	}
	s := storeOf(n)
	entries, err := s.planBatch(ms)
	if err != nil {
		return fmt.Errorf("jobs: send packed: %w", outcome.NotDelivered(err))
	}
	failed := map[string]bool{} // by subject
	for rest := entries; len(rest) > 0; {
		size := 0
		for count := 0; size < len(rest) && count < jobsPerRound; size++ {
			if rest[size].job != nil {
				count++
			}
		}
		if err := s.sendRound(ctx, rest[:size], failed); err != nil {
			return fmt.Errorf("jobs: send packed: %w", err)
		}
		rest = rest[size:]
	}
	if len(failed) == 0 {
		return nil
	}
	errs := make([]error, len(ms))
	for _, e := range entries {
		for _, i := range e.indexes {
			errs[i] = e.err
		}
	}
	return fmt.Errorf("jobs: send packed: %w", &cluster.BatchError{Errors: errs})
}

// batchEntry is a plain message, or all the starts of one job in a batch.
type batchEntry struct {
	indexes []int // in the batch
	message cluster.Packed
	job     *packedJob // nil for a plain message

	send    bool
	pointer record // of the job's series, if the entry adds a run; see enterRun
	err     error
}

// planBatch reduces the starts of each job to one: the last with Coalesce, and otherwise the first.
func (s *store) planBatch(ms []cluster.Packed) ([]*batchEntry, error) {
	type identity struct {
		key, kind string
		mode      seriesMode
	}
	entries, starts := make([]*batchEntry, len(ms)), map[identity]*batchEntry{}
	for i, m := range ms {
		e := &batchEntry{indexes: []int{i}, message: m}
		entries[i] = e
		if !packedjob.Is(m.Data) {
			continue
		}
		var err error
		if e.job, err = decodePackedJob(m); err != nil {
			return nil, fmt.Errorf("message %d for %.200s: %w", i, m.Subject, err)
		}
		id := identity{string(m.Data[:packedjob.PrefixLen]), e.job.event.Kind, e.job.mode}
		switch earlier := starts[id]; {
		case earlier == nil:
			starts[id] = e
		case id.mode == modeCoalesce:
			entries[earlier.indexes[len(earlier.indexes)-1]] = nil
			e.indexes, starts[id] = append(earlier.indexes, i), e //nolint:gocritic // e takes over the slice
		default:
			first := earlier.job.event
			s.warnIfReused(&record{ID: first.ID, Kind: first.Kind, Digests: []string{first.Digest}}, e.job.event.Digest)
			entries[i], earlier.indexes = nil, append(earlier.indexes, i)
		}
	}
	return slices.DeleteFunc(entries, func(e *batchEntry) bool { return e == nil }), nil
}

var errEarlierFailed = outcome.NotDelivered(errors.New("an earlier message for the same subject has failed"))

// sendRound sends the entries in order, and records the outcome in each. To preserve the order, it sends nothing to a
// subject after a failure. It returns an error only if the messages are rejected as a whole.
func (s *store) sendRound(ctx context.Context, entries []*batchEntry, failed map[string]bool) error {
	var requests sync.WaitGroup
	for _, e := range entries {
		if e.send = e.job == nil; !e.send && !failed[e.message.Subject] {
			requests.Go(func() { e.err = withOutcome(outcome.NotDelivered, s.prepareEntry(ctx, e)) })
		}
	}
	requests.Wait()
	var sent []*batchEntry
	var messages []cluster.Packed
	for _, e := range entries {
		switch {
		case e.err != nil || failed[e.message.Subject]:
			e.err, failed[e.message.Subject] = cmp.Or(e.err, errEarlierFailed), true
		case e.send:
			sent, messages = append(sent, e), append(messages, e.message)
		}
	}
	if len(sent) == 0 {
		return nil
	}
	err := s.node.SendPacked(ctx, messages)
	batch, ok := errors.AsType[*cluster.BatchError](err)
	if err != nil && !ok {
		return err
	}
	for i, e := range sent {
		if ok {
			e.err = batch.Errors[i]
		}
		if e.err == nil && e.pointer.IsPointer() {
			requests.Go(func() {
				e.err = withOutcome(outcome.Unknown, ignoreErrors(s.enterRun(ctx, e.job, e.pointer), jobrecord.ErrExists))
			})
		}
	}
	requests.Wait()
	for _, e := range sent {
		if e.err != nil {
			failed[e.message.Subject] = true
		}
	}
	return nil
}

// prepareEntry does the part of a start that precedes its message, and decides whether to send the message.
func (s *store) prepareEntry(ctx context.Context, e *batchEntry) (err error) {
	if e.job.mode == "" {
		e.send, err = s.prepareJob(ctx, e.job)
	} else {
		err = s.prepareRun(ctx, e)
	}
	switch { // It is too late to return these errors to the caller that has packed the job.
	case errors.Is(err, jobrecord.ErrIDInUse):
		e.send = true
		e.job.event.Incarnation = "" // The handler makes the message a dead letter, instead of dropping it as a leftover.
	case errors.Is(err, jobrecord.ErrIDReserved):
		s.node.Config().Log.Warn("a committed job is not started", "kind", e.job.event.Kind, "err", err, risk.Attr())
	case err != nil:
		return err
	}
	e.message.Data, err = json.Marshal(e.job.firstMessage())
	return err
}

// prepareJob creates the record of a plain job, and reports whether the job needs the packed message.
func (s *store) prepareJob(ctx context.Context, job *packedJob) (send bool, err error) {
	for {
		j, err := s.createRecord(ctx, job.event)
		if !errors.Is(err, jobrecord.ErrExists) {
			return err == nil, err
		}
		// A lookup or an interrupted call has created the record from this very start.
		if j.Notes.Incarnation == job.event.Incarnation || j.Notes.Incarnation == "" && j.Starter == job.event.Incarnation {
			job.event.Incarnation = j.Notes.Incarnation
			return j.IsUntouched() || j.Lost, nil
		}
		if err := s.repeatStart(ctx, &j, job.event); !errors.Is(err, ErrNotFound) {
			return false, err
		}
	}
}

func (s *store) prepareRun(ctx context.Context, e *batchEntry) error {
	if job := e.job; job.mode == modeCoalesce && len(e.indexes) > 1 {
		// An interrupted call may have started this very run before the other starts were committed.
		job.event.ID = newRunID(jobrecord.SeriesIDOf(job.event.ID))
	}
	e.job.event.Outbox = false // The message of a run precedes its record.
	p, vacant, err := s.mergeStart(ctx, e.job)
	if !vacant {
		return err
	}
	return s.admitRun(ctx, e.job, func() error {
		e.send = true
		e.pointer = p
		return nil
	})
}

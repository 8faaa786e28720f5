package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// outboxGrace is how long an outbox counts after its last member went offline. An offline member stays listed for
	// days, during which a retired service would turn every ErrNotFound into a failure.
	outboxGrace = time.Hour

	minRelayPoll, maxRelayPoll = 10 * time.Millisecond, time.Second

	// replacementTimeout is how long the lookup of a failed job waits for the outboxes.
	replacementTimeout = time.Second
	// Once that has expired, lookups wait only for stalledTimeout, until one succeeds or stallPeriod has passed. They still
	// ask, because the database can recover and commit a replacement at any time.
	stalledTimeout, stallPeriod = 100 * time.Millisecond, 10 * time.Second

	// maxOutboxLookups keeps a crowd of callers from exhausting the handler slots of a node that serves lookups.
	maxOutboxLookups = 64
)

// findJob returns the record of the job that a caller's ID refers to, which for a series is its latest run.
func (s *store) findJob(ctx context.Context, id string) (record, error) {
	j, err := s.locateRecord(ctx, id)
	if err == nil && j.IsPointer() {
		j, err = s.records.Read(ctx, j.Series.LatestRun())
	}
	if err == nil && !j.IsJob() {
		err = ErrNotFound
	}
	return j, err
}

// withJob calls use with the job that find returns for an ID, and starts over if the job has changed meanwhile.
func withJob(ctx context.Context, id string, find func(context.Context, string) (record, error), use func(record) error) error {
	for {
		j, err := find(ctx, id)
		if err == nil {
			id = j.ID // After a conflict, the ID of a series could refer to a later run.
			err = use(j)
		}
		if !errors.Is(err, jobstore.ErrConflict) {
			return err
		}
	}
}

// locateRecord returns the record under a caller's ID, which reflects every start that was committed to an outbox
// before the call. The record can be empty or a pointer.
func (s *store) locateRecord(ctx context.Context, id string) (record, error) {
	j, err := s.records.Read(ctx, id)
	if err == nil && s.applyReplacement(ctx, &j) {
		return s.records.Read(ctx, id)
	}
	if err != nil || j.State != "" && !j.IsPointer() {
		return j, err
	}
	kinds := s.outboxKinds(s.node.View())
	if len(kinds) == 0 {
		return j, nil
	}
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
	for _, kind := range kinds {
		if err := s.applyOutbox(ctx, kind, id); err != nil {
			return record{}, err
		}
	}
	return s.records.Read(ctx, id) // Even if no row was found, the relay may have moved one since the first read.
}

// applyReplacement applies a start with ReplaceFailed that is still in an outbox, and reports whether j may be outdated. It
// ignores an outbox that does not answer, because failed jobs must stay readable while a database is down.
func (s *store) applyReplacement(ctx context.Context, j *record) bool {
	if !j.IsUnsuccessful() {
		return false
	}
	timeout := replacementTimeout
	if since := s.outboxStalled.Load(); since != nil && time.Since(*since) < stallPeriod {
		timeout = stalledTimeout
	}
	lookup, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	kinds := s.outboxKinds(cluster.View{Members: s.node.View().Members})
	begin := time.Now()
	for _, kind := range kinds {
		_ = s.applyOutbox(lookup, kind, j.ID)
	}
	switch {
	case lookup.Err() == nil:
		s.outboxStalled.Store(nil)
	case ctx.Err() == nil && timeout == replacementTimeout:
		s.outboxStalled.Store(&begin)
	}
	return len(kinds) > 0
}

// outboxKinds returns the lookup kind of each database in which jobs can be started.
func (s *store) outboxKinds(v cluster.View) (kinds []string) {
	for _, list := range [][]cluster.Member{v.Members, v.Offline} {
		for _, m := range list {
			if m.State == cluster.Offline && s.since(m.LastSeen) > outboxGrace {
				continue
			}
			i, _ := slices.BinarySearch(m.Kinds, wire.OutboxKindPrefix)
			for ; i < len(m.Kinds) && strings.HasPrefix(m.Kinds[i], wire.OutboxKindPrefix); i++ {
				kinds = append(kinds, m.Kinds[i])
			}
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// applyOutbox makes the bucket reflect the starts of an ID that are in one outbox. It creates the record of a plain job
// itself, which is idempotent. Starts in a series are not, so it waits for the relay to apply them.
func (s *store) applyOutbox(ctx context.Context, kind, id string) error {
	var last int64 // Later rows were not committed when the caller asked, and could keep it waiting forever.
	polls := natsio.Retries{First: minRelayPoll, Max: maxRelayPoll}
	for {
		reply, err := s.searchOutbox(ctx, kind, id)
		if last = cmp.Or(last, reply.Last); err != nil || reply.First == 0 || reply.First > last {
			return err
		}
		if job, err := s.decodeHead(reply.Job); err == nil && job.mode == "" && job.event.ID == id {
			_, err := s.createRecord(ctx, job.event)
			return outcome.Ignore(err, jobrecord.ErrExists, jobrecord.ErrIDInUse, jobrecord.ErrIDReserved,
				jobrecord.ErrNotStopped, jobrecord.ErrUndoFailed)
		}
		if !polls.Wait(ctx) {
			return fmt.Errorf("the start of the job is committed, but has not left the outbox of database %s: %w",
				strings.TrimPrefix(kind, wire.OutboxKindPrefix), outcome.Ended(ctx))
		}
	}
}

func (s *store) searchOutbox(ctx context.Context, kind, id string) (reply packedjob.Reply, err error) {
	release, err := s.lookupPermits.Acquire(ctx, struct{}{})
	if err != nil {
		return reply, err
	}
	defer release()
	request := cluster.Raw{Name: kind, Data: fmt.Appendf(nil, "%q", wire.JobKey(id))}
	raw, err := s.node.CallRaw(ctx, cluster.Any(), request, cluster.Idempotent())
	if err == nil {
		err = json.Unmarshal(raw.Data, &reply)
	}
	if err == nil {
		return reply, nil
	}
	what := "cannot check for the job in the outbox of database " + strings.TrimPrefix(kind, wire.OutboxKindPrefix)
	if ctx.Err() != nil {
		return reply, fmt.Errorf("%s: %w", what, outcome.Ended(ctx))
	}
	return reply, fmt.Errorf("%s: %v", what, err) //nolint:errorlint // a HandlerError would look like a failure of the job
}

// applyToJob calls op with the ID of a job that may still be in an outbox. op must return ErrNotFound for a missing
// record and for a pointer. If the ID names a series, applyToJob calls onSeries instead.
func (s *store) applyToJob(ctx context.Context, id string, op func(id string) error, onSeries func(jobrecord.Series) error) error {
	if len(s.outboxKinds(s.node.View())) > 0 { // op must not act on a job whose replacement is committed.
		j, err := s.records.Read(ctx, id)
		if err != nil {
			return err
		}
		s.applyReplacement(ctx, &j)
	}
	missing := op(id)
	if !errors.Is(missing, ErrNotFound) {
		return missing
	}
	switch j, err := s.locateRecord(ctx, id); {
	case err != nil:
		return err
	case j.State == "":
		return missing
	case j.IsPointer():
		return onSeries(j.Series)
	}
	return op(id)
}

// applyToRuns is applyToJob for an op that cancels. It begins with the next run of a series, which the end of the current
// one would start.
func (s *store) applyToRuns(ctx context.Context, id string, op func(id string) error) error {
	return s.applyToJob(ctx, id, op, func(runs jobrecord.Series) error {
		result := ErrNotFound
		for _, run := range []jobrecord.SeriesRun{runs.Next, runs.Current} {
			if run.ID == "" {
				continue
			}
			switch err := op(run.ID); {
			case err != nil && !errors.Is(err, ErrEnded) && !errors.Is(err, ErrNotFound):
				return err
			case err == nil, errors.Is(result, ErrNotFound):
				result = err
			}
		}
		return result
	})
}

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
	"github.com/catga/catga-go/internal/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/packedjob"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// outboxGrace is how long an outbox counts after its last member went offline. An offline member stays listed for
	// days, during which a retired service would turn every ErrNotFound into a failure.
	outboxGrace = time.Hour

	minRelayPoll, maxRelayPoll = 10 * time.Millisecond, time.Second
)

// lookupPermits keeps a crowd of callers from exhausting the handler slots of a node that serves lookups.
var lookupPermits = flight.Limiter[*cluster.Node]{Max: 64}

// locateRecord returns the record under a caller's ID, which reflects every start that was committed to an outbox
// before the call. The record can be empty or a pointer.
func (s store) locateRecord(ctx context.Context, id string) (record, error) {
	j, err := s.readRecord(ctx, id)
	if err != nil || j.State != "" && !j.isPointer() {
		return j, err
	}
	kinds := outboxKinds(s.node.View())
	if len(kinds) == 0 {
		return j, nil
	}
	ctx, cancel := withRequestTimeout(ctx)
	defer cancel()
	for _, kind := range kinds {
		if err := s.applyOutbox(ctx, kind, id); err != nil {
			return record{}, err
		}
	}
	return s.readRecord(ctx, id) // Even if no row was found, the relay may have moved one since the first read.
}

// locateJob is like locateRecord, but follows a pointer to the latest run.
func (s store) locateJob(ctx context.Context, id string) (record, error) {
	j, err := s.locateRecord(ctx, id)
	if err == nil && j.isPointer() {
		return s.readRecord(ctx, j.Series.latestRun())
	}
	return j, err
}

// outboxKinds returns the lookup kind of each database in which jobs can be started.
func outboxKinds(v cluster.View) (kinds []string) {
	for _, list := range [][]cluster.Member{v.Members, v.Offline} {
		for _, m := range list {
			if m.State == cluster.Offline && time.Since(m.LastSeen) > outboxGrace {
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
func (s store) applyOutbox(ctx context.Context, kind, id string) error {
	var last int64 // Later rows were not committed when the caller asked, and could keep it waiting forever.
	for pause := minRelayPoll; ; pause = min(2*pause, maxRelayPoll) {
		reply, err := s.searchOutbox(ctx, kind, id)
		if last = cmp.Or(last, reply.Last); err != nil || reply.First == 0 || reply.First > last {
			return err
		}
		var job packedJob
		if json.Unmarshal(reply.Job, &job) == nil && job.Mode == "" && job.Record.ID == id {
			_, _, err := s.createRecord(ctx, &job.Record)
			return err
		}
		if !streams.Wait(ctx, pause) {
			return fmt.Errorf("the start of the job is committed, but has not left the outbox of database %s: %w",
				strings.TrimPrefix(kind, wire.OutboxKindPrefix), outcome.Ended(ctx))
		}
	}
}

func (s store) searchOutbox(ctx context.Context, kind, id string) (reply packedjob.Reply, err error) {
	release, err := lookupPermits.Acquire(ctx, s.node)
	if err != nil {
		return reply, err
	}
	defer release()
	request := cluster.Raw{Name: kind, Data: fmt.Appendf(nil, "%q", hashID(id))}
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
func (s store) applyToJob(ctx context.Context, id string, op func(id string) error, onSeries func(series) error) error {
	missing := op(id)
	if !errors.Is(missing, ErrNotFound) {
		return missing
	}
	switch j, err := s.locateRecord(ctx, id); {
	case err != nil:
		return err
	case j.State == "":
		return missing
	case j.isPointer():
		return onSeries(j.Series)
	}
	return op(id)
}

// applyToRuns is applyToJob for an op that cancels. It begins with the next run of a series, which the end of the current
// one would start.
func (s store) applyToRuns(ctx context.Context, id string, op func(id string) error) error {
	return s.applyToJob(ctx, id, op, func(runs series) error {
		result := ErrNotFound
		for _, run := range []seriesRun{runs.Next, runs.Current} {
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

// applyToActiveRun is applyToJob for an op that addresses the current run of a series or, if that has ended, the latest.
func (s store) applyToActiveRun(ctx context.Context, id string, op func(id string) error) error {
	return s.applyToJob(ctx, id, op, func(runs series) error {
		switch current, err := s.readRun(ctx, runs.Current); {
		case err != nil:
			return err
		case current.isActive():
			return op(current.ID)
		}
		return op(runs.latestRun())
	})
}

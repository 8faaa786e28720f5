package jobstore

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
)

// SharedReads merges the concurrent reads of one bulk operation. The zero value is ready to use.
type SharedReads = flight.Grouper[string, read.Message]

// minSharedReads is the number of reads from which the two round trips of a shared one are worth it.
const minSharedReads = 8

// ReadTogether is Read for one of many concurrent callers. The record is not older than the call, but on a cluster it can be
// newer than what the next Read returns.
func (s *Store) ReadTogether(ctx context.Context, shared *SharedReads, id string) (jobrecord.Record, error) {
	policy := flight.GroupPolicy{Busy: minSharedReads, MinSize: minSharedReads, MayAbandon: true}
	alone := func(error) (read.Message, error) { return s.ReadEntry(ctx, s.Subject(id)) }
	m, err := shared.Send(ctx, policy, s.Subject(id), alone, s.readGroup)
	if err != nil {
		return jobrecord.Record{}, err
	}

	r, err := Decode(m)
	if err != nil {
		return r, err
	}
	r.ID = id
	return s.HideIfRevived(ctx, r)
}

func (s *Store) readGroup(ctx context.Context, group []*flight.GroupedRequest[string, read.Message]) (pause time.Duration) {
	subjects := make([]string, len(group))
	for i, r := range group {
		subjects[i] = r.In
	}

	found, err := read.LastEach(ctx, s.cfg.NC, s.stream, subjects)
	for _, r := range group {
		r.Out, r.Answered = found[r.In]
	}
	if err != nil && !errors.Is(err, read.ErrLagging) {
		return flight.VerdictLifetime
	}
	return 0
}

// ConcernsNoJob reports whether the reports for so many messages can be omitted, because the cluster has never had a job.
// For a few messages, it returns false without a request.
func (r Reporter) ConcernsNoJob(ctx context.Context, messages int) bool {
	s := r.store
	if messages < minSharedReads || !access.Allows(ctx, s.cfg.NC, "$JS.API.STREAM.INFO."+s.stream) {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, briefTimeout)
	defer cancel()
	_, err := provision.Describe(ctx, s.js, s.stream)
	return errors.Is(err, natsio.ErrMissing)
}

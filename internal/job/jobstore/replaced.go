package jobstore

import (
	"context"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// PreserveOutcome copies the outcome of a job that is about to be replaced, for those that have not read it yet.
func (s *Store) PreserveOutcome(ctx context.Context, j *jobrecord.Record, name string) error {
	summary := j.Summarize()
	data, err := jobrecord.Encode(&summary)
	if err != nil {
		return err
	}
	ttl := jobrecord.MinRetention // Only a call of Result can be waiting.
	if j.IsAwaited() {
		ttl = max(j.Retention, jobrecord.FinalRetention)
	}
	return s.rewriteEntry(ForUpdate(ctx), s.replacedSubject(wire.JobKey(j.ID), name), ttl, func(stored read.Message) ([]byte, bool) {
		earlier, err := jobrecord.Decode(stored.Data) // A job that is retried ends more than once.
		return data, err != nil || earlier.Ended <= summary.Ended
	})
}

// ReadOutcome returns what PreserveOutcome has stored under a name. Its State is empty if there is nothing.
func (s *Store) ReadOutcome(ctx context.Context, id, name string) (jobrecord.Record, error) {
	m, err := s.ReadEntry(ctx, s.replacedSubject(wire.JobKey(id), name))
	if err != nil {
		return jobrecord.Record{}, err
	}
	j, err := Decode(m)
	j.ID = id
	return j, err
}

func (s *Store) replacedSubject(key, name string) string {
	return s.cfg.Cluster.KeySubject(wire.Jobs, wire.JobReplacedKey(key, name))
}

package jobstore

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// ExtendRetention restarts the retention of a job's pages, slots, series pointer, large input and record, and of the
// outcomes that it may need. The record is last, so an interrupted call is repeated. It returns [ErrConflict] if j is
// outdated. Such a call is harmless to a run that has begun in the meantime, because it shortens no TTL.
func (s *Store) ExtendRetention(ctx context.Context, j *jobrecord.Record) error {
	pages, err := s.ReadPages(ctx, j) // After a crash, the record does not know their number.
	if err == nil && j.MayNeedOutcomes() {
		err = s.extendOutcomes(ctx, j.NameUncollected(CollectCheckpoints(j, pages)))
	}
	if err != nil {
		return err
	}
	err = flight.ForEach(RequestsPerJob, len(pages), func(n int) error {
		return s.extendEntry(ctx, s.pageSubject(j, n), s.pageTTL(j))
	})
	if err != nil {
		return err
	}
	if err := s.RenewSlots(ctx, j, s.SlotTTL(j)); err != nil {
		return err
	}
	if series := jobrecord.SeriesIDOf(j.ID); series != "" {
		if err := s.extendEntry(ctx, s.Subject(series), j.TTL(s.Now())); err != nil {
			return err
		}
	}
	_, err = s.TryUpdate(ctx, *j, jobrecord.Extend{}) // Every write of a record covers its large input.
	return err
}

// extendOutcomes keeps the jobs with some keys from expiring, and the copies of their named outcomes if they were replaced.
func (s *Store) extendOutcomes(ctx context.Context, names map[string]string) error {
	keys := slices.Collect(maps.Keys(names))
	return flight.ForEach(RequestsPerJob, len(keys), func(i int) error {
		if err := s.extendEntry(ctx, s.replacedSubject(keys[i], names[keys[i]]), jobrecord.LongRetention); err != nil {
			return err
		}
		m, err := s.ReadEntry(ctx, s.cfg.Cluster.KeySubject(wire.Jobs, keys[i]))
		if other, malformed := Decode(m); malformed == nil && other.IsOutcomeAging(s.Now()) {
			if revived, err := s.IsRevived(ctx, &other); revived || err != nil {
				return err
			}
			return outcome.Ignore(s.ExtendRetention(ctx, &other), ErrConflict) // Any other write restarts the retention too.
		}
		return err
	})
}

// extendEntry makes an entry last for at least ttl, if it exists.
func (s *Store) extendEntry(ctx context.Context, subject string, ttl time.Duration) error {
	return s.rewriteEntry(ctx, subject, ttl, func(stored read.Message) ([]byte, bool) {
		return stored.Data, s.expiresWithin(stored, ttl)
	})
}

// expiresWithin reports whether an entry has data that the server removes in at most d.
func (s *Store) expiresWithin(m read.Message, d time.Duration) bool {
	return len(m.Data) > 0 && expiryOf(m).Sub(s.clock.Now()) <= d
}

func expiryOf(m read.Message) time.Time {
	ttl, _ := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader))
	return m.Time.Add(ttl)
}

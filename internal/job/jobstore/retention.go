package jobstore

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
)

// ExtendRetention restarts the retention of an active job's pages, slots, series pointer, large input and record. The
// record is last, so an interrupted call is repeated. It returns [ErrConflict] if j is outdated. Such a call is harmless
// to a run that has begun in the meantime, because it changes no content and shortens no TTL.
func (s *Store) ExtendRetention(ctx context.Context, j *jobrecord.Record) error {
	if err := s.extendPages(ctx, j); err != nil {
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
	_, err := s.TryUpdate(ctx, *j, jobrecord.Extend{}) // Every write of a record covers its large input.
	return err
}

func (s *Store) extendPages(ctx context.Context, j *jobrecord.Record) error {
	pages, err := s.ReadPages(ctx, j) // After a crash, the record does not know their number.
	if err != nil {
		return err
	}
	return flight.ForEach(RequestsPerJob, len(pages), func(n int) error {
		return s.extendEntry(ctx, s.pageSubject(j, n), s.pageTTL(j))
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

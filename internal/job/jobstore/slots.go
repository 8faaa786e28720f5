package jobstore

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// PushIDRetention is how long the ID of a push is remembered.
const PushIDRetention = 24 * time.Hour

// Slot is a pushed value.
type Slot struct {
	ID    string          `json:"id"` // a hash
	Value json.RawMessage `json:"value,omitempty"`
	At    time.Time       `json:"at"`
	// HasMarker reports that the sender has chosen the ID.
	HasMarker bool `json:"marked,omitempty"`
	// Order is the first revision of a slot that has been renewed since.
	Order uint64 `json:"order,omitempty"`

	Revision uint64 `json:"-"` // 0 if the slot is empty
}

// SlotSubject returns the subject of slot n of the queue with the given key.
func (s *Store) SlotSubject(j *jobrecord.Record, key string, n int) string {
	return s.cfg.Cluster.KeySubject(wire.Jobs, wire.JobSlotKey(wire.JobKey(j.ID), j.Notes.Incarnation, key, n))
}

// SlotTTL outlasts the record, because most writes of the record do not renew the slots.
func (s *Store) SlotTTL(j *jobrecord.Record) time.Duration {
	return j.TTL(s.Now()) + jobrecord.LongRetention
}

// ReadSlot returns slot n of the queue with the given key.
func (s *Store) ReadSlot(ctx context.Context, j *jobrecord.Record, key string, n int) (stored Slot, err error) {
	revision, err := s.ReadJSON(ctx, s.SlotSubject(j, key, n), &stored)
	if stored.ID != "" {
		stored.Revision = revision
	}
	return stored, err
}

// ForEachSlot calls f for the stored slots of a job, or for those that it has not received.
func (s *Store) ForEachSlot(ctx context.Context, j *jobrecord.Record, onlyPending bool, f func(subject string, stored Slot) error) error {
	for key, q := range j.Flow.Queues {
		first := 0
		if onlyPending {
			first = q.Received
		}
		err := flight.ForEach(RequestsPerJob, q.Pushed-first, func(i int) error {
			stored, err := s.ReadSlot(ctx, j, key, first+i)
			if err != nil || stored.Revision == 0 {
				return err
			}
			return outcome.Ignore(f(s.SlotSubject(j, key, first+i), stored), ErrConflict)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// removeSlots deletes the values of a job that is final or is being deleted. A slot that a marker may name keeps its ID.
func (s *Store) removeSlots(ctx context.Context, j *jobrecord.Record) error {
	return s.ForEachSlot(ctx, j, false, func(subject string, stored Slot) error {
		if stored.Value == nil {
			return nil
		}
		if stored.HasMarker {
			stored.Value = nil
			return s.WriteJSON(ctx, subject, stored, &stored.Revision, PushIDRetention)
		}
		m := &nats.Msg{Subject: subject, Header: nats.Header{"KV-Operation": {"DEL"}}}
		return s.WriteEntry(ctx, m, &stored.Revision, time.Second)
	})
}

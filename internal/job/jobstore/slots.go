package jobstore

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// PushIDRetention is how long the ID of a push is remembered.
const PushIDRetention = 24 * time.Hour

// EmptySlotRetention is how long any other slot outlives its value, which keeps a slow sender from filling it again.
const EmptySlotRetention = jobrecord.MinRetention

// Slot is a pushed value.
type Slot struct {
	ID    string          `json:"id"` // a hash
	Value json.RawMessage `json:"value,omitempty"`
	At    time.Time       `json:"at"`
	// HasMarker reports that the sender has chosen the ID.
	HasMarker bool `json:"marked,omitempty"`
	// Run is 1 plus the job's [jobrecord.Life.Renewals] if the value is not meant for a later renewal, and otherwise 0.
	Run int `json:"run,omitempty"`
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

// emptySlots removes the values that a job has received or, if all is set, all values. The ID in a slot stays for as long
// as a marker may name it.
func (s *Store) emptySlots(ctx context.Context, j *jobrecord.Record, all bool) error {
	for key, q := range j.Flow.Queues {
		first, end := j.Life.Removed[key], q.Received
		if all {
			end = q.Pushed
		}
		err := flight.ForEach(RequestsPerJob, end-first, func(i int) error {
			stored, err := s.ReadSlot(ctx, j, key, first+i)
			if err != nil || stored.Revision == 0 || stored.Value == nil {
				return err
			}
			ttl := EmptySlotRetention
			if stored.HasMarker {
				ttl = PushIDRetention
			}
			stored.Value = nil
			return outcome.Ignore(s.WriteJSON(ctx, s.SlotSubject(j, key, first+i), stored, &stored.Revision, ttl), ErrConflict)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// RenewSlots makes the values that a job has not received last for at least ttl.
func (s *Store) RenewSlots(ctx context.Context, j *jobrecord.Record, ttl time.Duration) error {
	renew := func(m read.Message) ([]byte, bool) {
		var stored Slot
		if json.Unmarshal(m.Data, &stored) != nil || stored.Value == nil || !s.expiresWithin(m, ttl) {
			return nil, false
		}
		stored.Order = cmp.Or(stored.Order, m.Seq)
		data, err := json.Marshal(stored)
		return data, err == nil
	}
	for key, q := range j.Flow.Queues {
		err := flight.ForEach(RequestsPerJob, q.Pushed-q.Received, func(i int) error {
			return s.rewriteEntry(ctx, s.SlotSubject(j, key, q.Received+i), ttl, renew)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

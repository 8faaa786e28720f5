package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// The values of a queue are entries of the bucket, called slots, and the record only counts them. A sender fills the first
// slot that is not counted, and then counts it. If that slot is taken, it counts it for whoever has filled it, and tries
// the next one. A value exists once it is counted, so the compare-and-swap on the record orders it with the job's end.
//
// A push with an ID first writes the number of the slot that it is about to try to a marker, which is another entry. A
// repeated push finds the marker, and is a duplicate if that slot has its ID. Such a slot therefore outlives its value.

// pushIDRetention is how long the ID of a push is remembered.
const pushIDRetention = 24 * time.Hour

// slot is a pushed value.
type slot struct {
	ID    string          `json:"id"` // a hash
	Value json.RawMessage `json:"value,omitempty"`
	At    time.Time       `json:"at"`
	// HasMarker reports that the sender has chosen the ID.
	HasMarker bool `json:"marked,omitempty"`
	// Order is the first revision of a slot that has been renewed since.
	Order uint64 `json:"order,omitempty"`

	revision uint64 // 0 if the slot is empty
}

// Push appends a value to a queue of a job, from any node. The job receives the values of a queue with [AwaitAny] and
// [OnPush], once each and in the order in which they were stored. If it ends without receiving some, its timeline says
// so, and so does a warning unless the job was canceled.
//
// The value is stored as JSON (see [Handle]). The only options are [cluster.Unique] and [cluster.ID], which deduplicate
// the pushes to one queue for 24 hours. Without one of them, a push that is repeated after [cluster.ErrUnknown] can be
// received twice.
//
// The error wraps [cluster.ErrFull] if 10,000 values are waiting for the job, [ErrEnded] if the job cannot receive any
// more, [ErrNotFound] if no job has this ID, and [cluster.ErrTooLarge] if the value does not fit in a NATS message or
// the job already has 64 other queues.
func Push(ctx context.Context, n *cluster.Node, id, name string, value any, opts ...cluster.SendOption) error {
	if err := storeOf(n).pushValue(ctx, id, name, value, opts); err != nil {
		return fmt.Errorf("jobs: push %.200s: %w", name, err)
	}
	return nil
}

// push is one call of Push.
type push struct {
	*store
	key  string // of the queue
	slot slot
}

func (s *store) pushValue(ctx context.Context, id, name string, value any, opts []cluster.SendOption) error {
	if len(name) > maxNameBytes {
		return errLongName
	}
	pushID, isUnique, err := s.sender().ParseID(opts)
	if err != nil {
		return outcome.Invalid(err)
	}
	data, err := exactjson.Marshal(value, exactjson.WarnSkipped(s.node.Config().Log))
	if err != nil {
		return outcome.Invalid(fmt.Errorf("encode the value: %w", err))
	}
	// The job copies the value to a page.
	if size := int(s.node.Conn().MaxPayload()); size > 0 && len(data) > size-min(jobrecord.Reserve, size/4) {
		return fmt.Errorf("%w: the value has %d bytes: push a reference to the data", cluster.ErrTooLarge, len(data))
	}
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
	p := push{store: s, key: stepKey(name)}
	p.slot = slot{ID: wire.JobKey(cmp.Or(pushID, rand.Text())), Value: data, HasMarker: pushID != ""}
	send := func(id string) error { return p.appendTo(ctx, id) }
	err = s.applyToJob(ctx, id, send, func(runs jobrecord.Series) error {
		current, err := s.readRun(ctx, runs.Current)
		if err != nil {
			return err
		}
		if current.IsActive() {
			return send(current.ID)
		}
		return send(runs.LatestRun())
	})
	if isUnique {
		return ignoreErrors(err, cluster.ErrDuplicate)
	}
	return err
}

// appendTo stores the value in the queue of a job.
func (p push) appendTo(ctx context.Context, id string) error {
	// The pushes of one node take turns instead of contending for the slot.
	release, err := p.pushTurns.Acquire(ctx, id)
	if err != nil {
		return outcome.NotDelivered(err)
	}
	defer release()
	for {
		c, err := p.records.Update(ctx, id, jobrecord.Identify{Incarnation: newIncarnation()})
		if err != nil {
			return err
		}
		if err := p.tryAppend(ctx, &c.After); !errors.Is(err, jobstore.ErrConflict) {
			return err
		}
	}
}

// tryAppend makes one attempt. It returns jobstore.ErrConflict if another sender was faster.
func (p push) tryAppend(ctx context.Context, j *record) error {
	marked, markerRevision, err := p.readMarker(ctx, j)
	if err != nil {
		return err
	}
	n := j.Flow.Queues[p.key].Pushed
	if markerRevision != 0 {
		switch stored, err := p.readSlot(ctx, j, p.key, marked.N); {
		case err != nil:
			return err
		case stored.ID == p.slot.ID:
			return cmp.Or(p.countSlot(ctx, j, marked.N, stored), cluster.ErrDuplicate)
		case marked.N > n, marked.N == n && stored.revision != 0:
			return cmp.Or(p.countSlot(ctx, j, n, slot{}), jobstore.ErrConflict)
		}
	}
	if _, _, refusal := jobrecord.Apply(*j, p.countEvent(j, n), p.now()); refusal != nil {
		return cmp.Or(p.records.Confirm(ctx, j), refusal)
	}
	if p.slot.HasMarker && (markerRevision == 0 || marked.N != n) {
		if err := p.writeJSON(ctx, p.markerSubject(j), pushMarker{n}, &markerRevision, pushIDRetention); err != nil {
			return err
		}
	}
	own := p.slot
	own.At = p.now().UTC()
	err = p.records.Space.Admit(ctx, len(own.Value), false, func(ctx context.Context) error {
		return p.writeJSON(ctx, p.slotSubject(j, p.key, n), own, &own.revision, p.slotTTL(j))
	})
	if !errors.Is(err, jobstore.ErrConflict) {
		if err != nil {
			return err
		}
		return p.countSlot(ctx, j, n, own)
	}
	stored, err := p.readSlot(ctx, j, p.key, n)
	if err == nil {
		err = p.countSlot(ctx, j, n, stored)
	}
	switch {
	case err != nil:
		return err
	case stored.ID != own.ID:
		return jobstore.ErrConflict
	case own.HasMarker && !stored.At.Equal(own.At):
		return cluster.ErrDuplicate
	}
	return nil // The reply to the write was lost.
}

func (p push) countEvent(j *record, n int) jobrecord.Push {
	return jobrecord.Push{Incarnation: j.Notes.Incarnation, Key: p.key, N: n, Expires: p.now().Add(p.slotTTL(j)).UTC()}
}

// countSlot makes a filled slot a part of its queue, and wakes the job if it waits for that.
func (p push) countSlot(ctx context.Context, j *record, n int, filled slot) error {
	e := p.countEvent(j, n)
	c, err := p.records.TryUpdate(ctx, *j, e)
	if errors.Is(err, jobstore.ErrConflict) {
		c, err = p.records.Update(ctx, j.ID, e)
	}
	switch {
	case errors.Is(err, ErrEnded), errors.Is(err, ErrNotFound):
		return err
	case err != nil: // The next sender counts the slot.
		return outcome.Unknown(err)
	case c.After.IsFinal() && filled.Value != nil && filled.revision > c.After.Revision:
		return ErrEnded // The job has counted and removed another value, and a slow sender has filled the slot again.
	case c.After.IsActive() && (!c.Stored() || !c.Before.Woken):
		_ = p.records.FireTimers(ctx, c.Effects.Timers...) // The value is stored, and the reconciler repeats this.
	}
	return nil
}

// pushMarker names the slot that a push with an ID has tried last.
type pushMarker struct {
	N int `json:"n"`
}

func (p push) markerSubject(j *record) string {
	return p.names().KeySubject(wire.Jobs, wire.JobPushMarkerKey(wire.JobKey(j.ID), j.Notes.Incarnation, p.key, p.slot.ID))
}

func (p push) readMarker(ctx context.Context, j *record) (marker pushMarker, revision uint64, err error) {
	if p.slot.HasMarker {
		revision, err = p.readJSON(ctx, p.markerSubject(j), &marker)
	}
	return marker, revision, err
}

func (s *store) slotSubject(j *record, key string, n int) string {
	return s.names().KeySubject(wire.Jobs, wire.JobSlotKey(wire.JobKey(j.ID), j.Notes.Incarnation, key, n))
}

// slotTTL outlasts the record, because most writes of the record do not renew the slots.
func (s *store) slotTTL(j *record) time.Duration { return j.TTL(s.now()) + jobrecord.LongRetention }

func (s *store) readSlot(ctx context.Context, j *record, key string, n int) (stored slot, err error) {
	revision, err := s.readJSON(ctx, s.slotSubject(j, key, n), &stored)
	if stored.ID != "" {
		stored.revision = revision
	}
	return stored, err
}

// readJSON decodes an entry of the bucket, if it has any data, and returns its revision.
func (s *store) readJSON(ctx context.Context, subject string, v any) (revision uint64, err error) {
	m, err := s.records.ReadEntry(ctx, subject)
	if err == nil && len(m.Data) > 0 {
		err = json.Unmarshal(m.Data, v)
	}
	return m.Seq, err
}

func (s *store) writeJSON(ctx context.Context, subject string, v any, revision *uint64, ttl time.Duration) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return s.records.WriteEntry(ctx, &nats.Msg{Subject: subject, Header: nats.Header{}, Data: data}, revision, ttl)
}

// forEachSlot calls f for the stored slots of a job, or for those that it has not received.
func (s *store) forEachSlot(ctx context.Context, j *record, onlyPending bool, f func(subject string, stored slot) error) error {
	for key, q := range j.Flow.Queues {
		first := 0
		if onlyPending {
			first = q.Received
		}
		err := forEachIndex(q.Pushed-first, func(i int) error {
			stored, err := s.readSlot(ctx, j, key, first+i)
			if err != nil || stored.revision == 0 {
				return err
			}
			return ignoreErrors(f(s.slotSubject(j, key, first+i), stored), jobstore.ErrConflict)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// removeSlots deletes the values of a job that is final or is being deleted. A slot that a marker may name keeps its ID.
func (s *store) removeSlots(ctx context.Context, j *record) error {
	return s.forEachSlot(ctx, j, false, func(subject string, stored slot) error {
		if stored.Value == nil {
			return nil
		}
		if stored.HasMarker {
			stored.Value = nil
			return s.writeJSON(ctx, subject, stored, &stored.revision, pushIDRetention)
		}
		m := &nats.Msg{Subject: subject, Header: nats.Header{"KV-Operation": {"DEL"}}}
		return s.records.WriteEntry(ctx, m, &stored.revision, time.Second)
	})
}

// renewSlots keeps the values that a job has not received for as long as its next record, and adds that to save.
func (r *run) renewSlots(ctx context.Context, next *record, save *jobrecord.Save) error {
	now := r.now()
	if next.Flow.CountPending() == 0 || next.Flow.PushesExpire.After(now.Add(next.TTL(now))) {
		return nil
	}
	ttl := r.slotTTL(next)
	save.PushesExpire = now.Add(ttl).UTC()
	return r.forEachSlot(ctx, next, true, func(subject string, stored slot) error {
		stored.Order = cmp.Or(stored.Order, stored.revision)
		return r.writeJSON(ctx, subject, stored, &stored.revision, ttl)
	})
}

// warnOfUnreceived logs the values that a job which has just ended will never receive. A cancellation is meant to discard
// them, so only the timeline mentions those.
func (s *store) warnOfUnreceived(j *record) {
	if n := j.Flow.CountPending(); n > 0 && j.IsFinal() && j.State != jobrecord.Canceled {
		s.node.Config().Log.Warn("a job has ended without receiving values that were pushed to it",
			"id", j.ID, "kind", j.Kind, "values", n, risk.Attr())
	}
}

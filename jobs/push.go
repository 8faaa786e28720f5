package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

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
// If PushOrStart renews the job first, a value of Push is never counted, and the next sender overwrites it.
//
// A push with an ID first writes the number of the slot that it is about to try to a marker, which is another entry. A
// repeated push finds the marker, and is a duplicate if that slot has its ID. Such a slot therefore outlives its value.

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

// push is one value on its way into a queue.
type push struct {
	*store
	key      string // of the queue
	slot     jobstore.Slot
	isUnique bool // whether a duplicate counts as success
	mayStart bool // whether the value comes from PushOrStart
	// needsRetry is set if the job had failed when the value was counted.
	needsRetry bool
	// uncounted is set if the value is in its slot, but the job had ended. A renewal of the job then gets that slot.
	uncounted *jobrecord.Push
}

func (s *store) newPush(name string, value any, opts []cluster.SendOption) (*push, error) {
	if len(name) > maxNameBytes {
		return nil, errLongName
	}
	pushID, isUnique, err := parseID(opts)
	if err != nil {
		return nil, outcome.Invalid(err)
	}
	data, err := exactjson.Marshal(value, exactjson.WarnSkipped(s.node.Config().Log))
	if err != nil {
		return nil, outcome.Invalid(fmt.Errorf("encode the value: %w", err))
	}
	// The job copies the value to a page.
	if size := int(s.node.Conn().MaxPayload()); size > 0 && len(data) > size-min(jobrecord.Reserve, size/4) {
		return nil, fmt.Errorf("%w: the value has %d bytes: push a reference to the data", cluster.ErrTooLarge, len(data))
	}
	slot := jobstore.Slot{ID: wire.JobKey(cmp.Or(pushID, rand.Text())), Value: data, HasMarker: pushID != ""}
	return &push{store: s, key: stepKey(name), slot: slot, isUnique: isUnique}, nil
}

func (s *store) pushValue(ctx context.Context, id, name string, value any, opts []cluster.SendOption) error {
	p, err := s.newPush(name, value, opts)
	if err != nil {
		return err
	}
	ctx, cancel := jobstore.WithTimeout(ctx)
	defer cancel()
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
	return p.ignoreRepeat(err)
}

func (p *push) ignoreRepeat(err error) error {
	if p.isUnique {
		return outcome.Ignore(err, cluster.ErrDuplicate)
	}
	return err
}

// appendTo stores the value in the queue of a job.
func (p *push) appendTo(ctx context.Context, id string) error {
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
func (p *push) tryAppend(ctx context.Context, j *record) error {
	if e := p.uncounted; e != nil && e.Incarnation == j.Notes.Incarnation {
		return p.countSlot(ctx, j, e.N, jobstore.Slot{})
	}
	began := time.Now()
	marked, markerRevision, err := p.readMarker(ctx, j)
	if err != nil {
		return err
	}
	n := j.Flow.Queues[p.key].Pushed
	if markerRevision != 0 {
		switch stored, err := p.records.ReadSlot(ctx, j, p.key, marked.N); {
		case err != nil:
			return err
		case marked.N > n: // j is outdated.
			return jobstore.ErrConflict
		case marked.N == n && j.HasOutlived(stored.Run): // The slot is free.
		case stored.ID == p.slot.ID:
			return cmp.Or(p.countSlot(ctx, j, marked.N, stored), cluster.ErrDuplicate)
		case marked.N == n && stored.Revision != 0:
			return cmp.Or(p.countSlot(ctx, j, n, stored), jobstore.ErrConflict)
		}
	}
	if _, refusal := jobrecord.Apply(j, p.countEvent(j, n), p.now()); refusal != nil {
		return cmp.Or(p.records.Confirm(ctx, j), refusal)
	}
	if p.slot.HasMarker && (markerRevision == 0 || marked.N != n) {
		if err := p.records.WriteJSON(ctx, p.markerSubject(j), pushMarker{n}, &markerRevision, jobstore.PushIDRetention); err != nil {
			return err
		}
	}
	own := p.slot
	own.At = p.now().UTC()
	if !p.mayStart {
		own.Run = j.Life.Renewals + 1
	}
	stored, err := p.fillSlot(ctx, j, n, &own)
	if !errors.Is(err, jobstore.ErrConflict) {
		if err != nil {
			return err
		}
		if time.Since(began) > jobstore.EmptySlotRetention/2 { // The job may have received another value from this slot.
			return outcome.Unknown(cmp.Or(p.countSlot(ctx, j, n, own), errors.New("the push has stalled")))
		}
		return p.countSlot(ctx, j, n, own)
	}
	switch err := p.countSlot(ctx, j, n, stored); {
	case err != nil:
		return err
	case stored.ID != own.ID:
		return jobstore.ErrConflict
	case own.HasMarker && !stored.At.Equal(own.At):
		return cluster.ErrDuplicate
	}
	return nil // The reply to the write was lost.
}

// fillSlot stores a value in the first slot that j has not counted. If that is taken, it returns its content and
// jobstore.ErrConflict.
func (p *push) fillSlot(ctx context.Context, j *record, n int, own *jobstore.Slot) (jobstore.Slot, error) {
	for {
		err := p.records.Space.Admit(ctx, len(own.Value), false, func(ctx context.Context) error {
			return p.records.WriteJSON(ctx, p.records.SlotSubject(j, p.key, n), own, &own.Revision, p.records.SlotTTL(j))
		})
		if !errors.Is(err, jobstore.ErrConflict) {
			return jobstore.Slot{}, err
		}
		stored, err := p.records.ReadSlot(ctx, j, p.key, n)
		if err != nil || !j.HasOutlived(stored.Run) {
			return stored, cmp.Or(err, jobstore.ErrConflict)
		}
		own.Revision = stored.Revision
	}
}

func (p *push) countEvent(j *record, n int) jobrecord.Push {
	return jobrecord.Push{Incarnation: j.Notes.Incarnation, Key: p.key, N: n, Expires: p.now().Add(p.records.SlotTTL(j)).UTC()}
}

// countSlot makes a filled slot a part of its queue, and wakes the job if it waits for that.
func (p *push) countSlot(ctx context.Context, j *record, n int, filled jobstore.Slot) error {
	e := p.countEvent(j, n)
	e.Run = filled.Run
	c, err := p.records.UpdateFrom(ctx, j, e)
	p.needsRetry = c.After.IsRetryable()
	switch {
	case errors.Is(err, ErrEnded) && filled.ID == p.slot.ID && filled.Run == 0:
		p.uncounted = &e
		return err
	case errors.Is(err, ErrEnded), errors.Is(err, ErrNotFound):
		return err
	case err != nil: // The next sender counts the slot.
		return outcome.Unknown(err)
	case c.After.IsFinal() && filled.Value != nil && filled.Revision > c.After.Revision:
		return ErrEnded // The job has counted and removed another value, and a slow sender has filled the slot again.
	case filled.ID == p.slot.ID && filled.Run != 0 && c.After.Life.Renewals != j.Life.Renewals:
		return outcome.Unknown(errors.New("the job has ended and was started again during the push"))
	}
	return nil
}

// pushMarker names the slot that a push with an ID has tried last.
type pushMarker struct {
	N int `json:"n"`
}

func (p *push) markerSubject(j *record) string {
	return p.names().KeySubject(wire.Jobs, wire.JobPushMarkerKey(wire.JobKey(j.ID), j.Notes.Incarnation, p.key, p.slot.ID))
}

func (p *push) readMarker(ctx context.Context, j *record) (marker pushMarker, revision uint64, err error) {
	if p.slot.HasMarker {
		revision, err = p.records.ReadJSON(jobstore.ForUpdate(ctx), p.markerSubject(j), &marker)
	}
	return marker, revision, err
}

// renewSlots keeps the values that a job has not received for as long as its next record, and adds that to save.
func (w *recordWriter) renewSlots(ctx context.Context, next *record, save *jobrecord.Save) error {
	now := w.now()
	if next.Flow.CountPending() == 0 || next.Flow.PushesExpire.After(now.Add(next.TTL(now))) {
		return nil
	}
	ttl := w.records.SlotTTL(next)
	save.PushesExpire = now.Add(ttl).UTC()
	return w.records.RenewSlots(ctx, next, ttl)
}

// warnOfUnreceived logs the values and signals that a job which has just ended will never receive. A cancellation is meant
// to discard them, so only the timeline mentions those.
func (s *store) warnOfUnreceived(j *record) {
	if !j.IsFinal() || j.State == jobrecord.Canceled {
		return
	}
	if n := j.Flow.CountPending(); n > 0 {
		s.node.Config().Log.Warn("a job has ended without receiving values that were pushed to it",
			"id", j.ID, "kind", j.Kind, "values", n, risk.Attr())
	}
	if keys := j.ListUnreadSignals(); len(keys) > 0 {
		s.node.Config().Log.Warn("a job has ended without receiving signals that were sent to it: check their names and deadlines",
			"id", j.ID, "kind", j.Kind, "signals", jobrecord.Truncate(strings.Join(keys, ", "), maxListedText), risk.Attr())
	}
}

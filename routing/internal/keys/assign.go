package keys

import (
	"cmp"
	"errors"
	"slices"
	"time"
	"unique"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/delivery"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/request"
)

// assignReady assigns every eligible message to a worker.
func (d *dispatcher) assignReady() {
	if d.cursor < d.lastStarted {
		return // a later message of the same key may be running
	}
	for now := time.Now(); d.term.Held(); {
		m, next := d.scheduler.next(now)
		if m == nil {
			return
		}
		d.fence++
		o := assignment{
			Partition: d.partition, Term: d.term.Fence(), Epoch: d.epoch, Kind: m.kind, Seq: m.seq, Fence: d.fence,
			Failures: m.failures, Crashes: m.crashes, Final: d.queues.final[m.seq], Next: encodeDeltas(next),
		}
		o.Limits, o.worker = d.limits, m.worker
		o.More = d.scheduler.hasMore(m.kind)
		o.ReadAhead = d.countReadAhead(m, next)
		d.fence += uint64(len(o.Next))
		for _, other := range m.others {
			o.otherHeads = append(o.otherHeads, other.seq)
		}
		deadReason := d.deadReasonFor(m, now)
		d.loop.Go(func() func() error {
			var result runResult
			var err error
			if m.pending != nil {
				<-m.pending.done
				d.local.remove(o)
				result, err = m.pending.runResult, m.pending.err
			} else {
				result, err = d.callWorker(m.kind, o, deadReason)
			}
			return func() error { return d.scheduler.record(m, result, err) }
		})
	}
}

// deadReasonFor returns why a message becomes a dead letter if no node handles its kind, or nil if it keeps waiting.
func (d *dispatcher) deadReasonFor(m *message, now time.Time) error {
	k := d.queues.forKind(m.kind)
	switch {
	case m.kind == msgstore.NoKind:
		return errNoKind
	case k.unhandledSince.IsZero():
		k.expiry = delivery.Expiry{}
	case m.stored.Before(k.expiry.Cutoff(d.clock.FromLocal(now), d.View().KnowsKind(m.kind), d.Queue.PausedUntil(m.kind))):
		return delivery.ErrExpired
	}
	return nil
}

// pickWorkers returns the function that selects the workers to which an assignment is offered.
func (d *dispatcher) pickWorkers(kind string, o assignment) (next request.Pick, release func()) {
	if o.worker.ID == "" {
		return d.Pick(kind)
	}
	offered := false
	return func([]request.Node) (request.Node, error) {
		if offered {
			return request.Node{}, outcome.ErrBusy
		}
		offered = true
		return o.worker, nil
	}, func() {}
}

// holdPausedKinds stops offering the kinds that are paused in the whole cluster. Every worker would refuse them, and the
// offers would keep NATS busy for as long as the pause lasts.
func (d *dispatcher) holdPausedKinds(now time.Time) {
	for _, k := range d.queues.kinds {
		if k.isPaused = d.Queue.IsPaused(k.name); k.isPaused {
			k.pausedUntil = now.Add(2 * tickInterval)
		}
	}
}

// callWorker offers an assignment to one worker after another and returns the result from the first that accepts it. If
// no node handles the kind and deadReason is not nil, the message is dead-lettered with that reason.
func (d *dispatcher) callWorker(kind string, o assignment, deadReason error) (result runResult, err error) {
	next, release := d.pickWorkers(kind, o)
	defer release()
	var refusal runResult
	for busy := []request.Node(nil); ; {
		var node request.Node
		a, err := d.Caller.Call(d.loop.CallContext(), func(tried []request.Node) (n request.Node, err error) {
			if node, err = next(slices.Concat(busy, tried)); err == nil && node.ID == d.Node {
				d.persistLocalRun(o, node)
			}
			return node, err
		}, request.Request{Kind: d.callKind(RunKind), Data: encodeJSON(o)})
		d.local.remove(o)
		result = decodeJSON[runResult](a.Data)
		if errors.Is(err, outcome.ErrNoHandler) && d.finishUnhandled(o, deadReason) {
			result.Is = statusDone
		}
		if result.worker = node.Token; result.Is == statusRunning {
			result.pending = d.awaitRun(node.Token, result.Seq)
			if o.Seq, o.otherHeads = result.Seq, nil; node.ID == d.Node {
				d.persistLocalRun(o, node)
			}
		}
		if err != nil && refusal.Slots > 0 { // Until a long handler returns, the window gets no other offer.
			result.worker, result.Slots = refusal.worker, refusal.Slots
		}
		if err != nil || result.Is != statusRefused {
			return result, err
		}
		if node.ID == d.Node && delivery.IsSuspect(o.Crashes) { // The crash of another suspect must not count against it.
			d.writeLocalRuns(node)
		}
		if result.isTurnedAway() {
			return result, nil
		}
		busy = append(busy, node)
		refusal = result
	}
}

// finishUnhandled reports whether a message that no node handles has left the stream, or has become a dead letter.
func (d *dispatcher) finishUnhandled(o assignment, deadReason error) bool {
	m, ok, err := read.Find(d.ctx, d.nc, d.stream, o.Seq)
	if err != nil || !ok {
		return err == nil
	}
	return deadReason != nil && d.Queue.StoreDeadLetter(d.Queue.Entry(m, d.stream), o.Failures+o.Crashes, deadReason)
}

// recordResult applies the result of an assignment: it finishes the message, schedules its retry or requeues it.
func (d *dispatcher) recordResult(m *message, result runResult, err error) error {
	now, k := time.Now(), d.queues.forKind(m.kind)
	if !errors.Is(err, outcome.ErrNoHandler) {
		k.unhandledSince = time.Time{}
	} else if k.unhandledSince.IsZero() {
		k.unhandledSince = now
	}
	if result.Slots > 0 {
		k.recordOffer(result.worker, result.Slots, d.View().Handlers(m.kind))
	}
	crashed := err != nil && result.Is != statusDone && k.unhandledSince.IsZero() &&
		!errors.Is(err, outcome.ErrNotDelivered)
	if crashed {
		m.countCrash()
	}
	awaited, assigned := m.pending != nil, m.batchSize()
	m, passed := d.queues.advanceBatch(m, result.Seq)
	m.pending = result.pending
	if !awaited && result.Is == statusDone {
		k.recordBatch(passed+1, assigned, result.Quick)
	} else if result.Is == statusRunning {
		k.recordBatch(passed, assigned, result.Quick)
	}
	switch {
	case result.Is == statusDone:
		d.queues.finish(m)
	case crashed:
		d.queues.retry(m, time.Time{})
	case result.isTurnedAway():
		d.queues.retry(m, now.Add(result.backoff()))
	case !k.unhandledSince.IsZero(), errors.Is(err, outcome.ErrNotDelivered), result.Is == statusRefused:
		pause := retryDelay
		if !k.unhandledSince.IsZero() {
			pause = unhandledDelay
		} else if k.running == 1 { // even a single message was refused, so the kind may be paused
			pause = refusedDelay
		}
		d.queues.requeueRefused(m, now.Add(pause))
		return nil
	case result.Is == statusFailed:
		if m.crashes = 0; !result.Snoozed { // only consecutive crashes count, as in a work queue
			m.failures++
			m.failure = cmp.Or(m.failure, &waiting.Failure{Since: now.UTC()})
			m.failure.ID = result.ID
			m.failure.LastError = unique.Make(result.Error).Value() // An outage fails many keys with one text.
		}
		d.queues.final.set(m.seq, result.Final)
		if result.Reset {
			m.failures = 0
			m.failure = nil
		}
		d.queues.retry(m, now.Add(result.backoff()))
	case result.Is == statusSuperseded:
		return dispatch.ErrSuperseded
	default:
		d.queues.retry(m, time.Time{})
	}
	d.dirty = true
	return nil
}

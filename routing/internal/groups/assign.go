package groups

import (
	"errors"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/events"
	"github.com/catga/catga-go/internal/flow"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/overview"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/request"
)

const (
	// A worker that refuses an event gets no other for a while. The delay doubles for as long as it keeps refusing, as a
	// paused one does.
	minRefusedDelay, maxRefusedDelay = 50 * time.Millisecond, 800 * time.Millisecond
	// suspectCrashes is the crash count from which on an event may be poison. Such events run one at a time, so that
	// those that merely ran beside the culprit are not dead-lettered with it.
	suspectCrashes = 3
)

// flowControl limits the events that one subscription runs.
type flowControl struct {
	offer   // the latest one; it also applies to workers that have made none
	workers []*workerState
	turn    int // round-robin position in workers
	running int
	rate    flow.Rate
	bucket  flow.Bucket

	published *overview.Flow // see holds.go; immutable
}

// workerState is what the dispatcher knows about a node that has a subscription.
type workerState struct {
	request.Node
	slots, running int
	pausedUntil    time.Time
	refusedDelay   time.Duration
}

// setWorkers makes the live nodes among handlers the workers.
func (f *flowControl) setWorkers(handlers []*members.Member) {
	var all []*workerState
	for _, m := range handlers {
		if m.State == members.Alive {
			all = append(all, f.worker(request.Node{ID: m.ID, Token: m.Token}))
		}
	}
	f.workers = all
}

// worker returns the state of a node, which is new unless the node is one of the workers.
func (f *flowControl) worker(n request.Node) *workerState {
	if i := slices.IndexFunc(f.workers, func(w *workerState) bool { return w.Node == n }); i >= 0 {
		return f.workers[i]
	}
	return &workerState{Node: n, slots: max(f.Slots, 1)}
}

func (f *flowControl) recordOffer(w *workerState, o offer) {
	if o.Slots <= 0 {
		return
	}
	if rate := flow.NewRate(o.Rate, o.Per, 1); rate != f.rate {
		f.bucket.Convert(f.rate, rate, time.Now())
		f.rate = rate
	}
	f.offer, w.slots = o, o.Slots
}

// pickWorker returns the worker with the lowest share of busy slots. If no event may start, it returns nil and, unless
// a result must arrive first, the time to try again.
func (f *flowControl) pickWorker(now time.Time) (best *workerState, retry time.Time) {
	if f.ClusterLimit > 0 && f.running >= f.ClusterLimit {
		return nil, retry
	}
	if due := f.bucket.Due(f.rate); f.rate.IsLimited() && now.Before(due) {
		f.bucket.Awaited = true
		return nil, due
	}
	for i := range f.workers {
		switch w := f.workers[(f.turn+i)%len(f.workers)]; {
		case now.Before(w.pausedUntil):
			retry = earliest(retry, w.pausedUntil)
		case w.running < w.slots && (best == nil || w.running*best.slots < best.running*w.slots):
			best = w
		}
	}
	return best, retry
}

// assignReady assigns eligible events until the workers are busy. It returns when to call it again, if that depends on
// time.
func (d *dispatcher) assignReady(now time.Time) (retry time.Time) {
	for _, s := range d.subs {
		var heldBy overview.Bottleneck
		for _, ok := s.nextSeq(); ok && d.caughtUp; _, ok = s.nextSeq() {
			w, at := s.pickWorker(now)
			if w == nil {
				retry, heldBy = earliest(retry, at), s.bottleneck(now)
				break
			}
			d.assign(d.startNext(s), w, now)
		}
		d.publishHold(s, heldBy, now)
	}
	return retry
}

// assign sends the head of a key to a worker.
//
// A dispatcher notices when another node crashes, but nobody observes its own node. A checkpoint therefore says which
// events run there, and a successor counts the crash against them. A quick poison event would never get into a
// checkpoint, so after a crash, local events wait until one has recorded them.
func (d *dispatcher) assign(k *key, w *workerState, now time.Time) {
	l := k.head()
	s, suspect := l.sub, l.Crashes >= suspectCrashes
	if suspect && d.suspectRuns {
		l.RetryAt = now.Add(retryDelay).UnixMilli()
		d.schedule(k)
		return
	}
	d.fence++
	a := assignment{Reader: d.reader, Run: d.describeRun(k, l), Fence: d.fence, event: l.entries[0].cached}
	if a.event != nil && sizeOf(a.event) > int(d.Store.NC.MaxPayload())/2 {
		a.event = nil
	}
	d.suspectRuns, d.dirty, k.local = d.suspectRuns || suspect, true, w.Token == d.token
	s.turn, s.running, w.running = s.turn+1, s.running+1, w.running+1
	s.bucket.Take(s.rate, now)
	start := func() {
		d.callWorker(w.Node, runKind, a, func(r result, err error) error {
			d.suspectRuns = d.suspectRuns && !suspect
			return d.recordResult(k, l, w, r, err)
		})
	}
	if k.local && (l.Crashes > 0 || now.Before(d.cautiousUntil)) {
		d.held = append(d.held, start)
	} else {
		start()
	}
}

// describeRun returns the record of running the first event of a line.
func (d *dispatcher) describeRun(k *key, l *line) events.Run {
	e := l.entries[0]
	r := events.Run{Term: d.term.Fence(), Kind: l.sub.kind, Position: l.sub.start.ID, Seq: e.seq, Time: e.stored, Attempts: l.Attempts}
	if k.owner == nil {
		r.Key = k.name
	}
	return r
}

// callWorker sends a request to one node in the background, and has the event loop call done with the outcome.
func (d *dispatcher) callWorker(to request.Node, kind string, a assignment, done func(result, error) error) {
	d.runAsync(func() func() error {
		picked := false
		answer, err := d.Caller.Call(d.ctx, func([]request.Node) (request.Node, error) {
			if picked {
				return request.Node{}, outcome.ErrGone
			}
			picked = true
			return to, nil
		}, request.Request{Kind: kind, Data: a.encode()})
		r := decodeJSON[result](answer.Data)
		return func() error { return done(r, err) }
	})
}

// recordResult applies the outcome of an assignment: it finishes the event, schedules its retry or requeues it.
func (d *dispatcher) recordResult(k *key, l *line, w *workerState, r result, err error) error {
	s, now := l.sub, time.Now()
	s.running, w.running, d.dirty = s.running-1, w.running-1, true
	s.recordOffer(w, r.offer)
	defer d.schedule(k)
	if r.Is == statusDone || r.Is == statusFailed {
		w.refusedDelay = 0
	}
	switch {
	case r.Is == statusMissing:
		d.recordLoss(s, 1)
		fallthrough
	case r.Is == statusDone:
		d.acknowledge(l.entries[0].seq)
		d.removeEntries(k, l, 0, 1)
		return nil
	case r.Is == statusFailed:
		l.Attempts = r.attemptsAfter(l.Attempts, now)
		return nil
	case r.Is == statusSuperseded:
		return errSuperseded
	case err != nil && !errors.Is(err, outcome.ErrNotDelivered):
		l.Crashes++
	default:
		s.bucket.Refund(s.rate)
	}
	if !now.Before(w.pausedUntil) {
		w.refusedDelay = min(max(2*w.refusedDelay, minRefusedDelay), maxRefusedDelay)
		w.pausedUntil = now.Add(w.refusedDelay)
	}
	return nil
}

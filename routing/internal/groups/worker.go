package groups

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/events"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
)

const (
	slotWait = 100 * time.Millisecond // how long an event waits for a handler slot before the worker refuses it
	// maxRemembered is how many results a worker keeps per reader. A successor needs those since the last checkpoint.
	maxRemembered        = 4000
	maxReportedRunBytes  = 250              // an upper bound for the encoded size of a result, with a kind of usual length
	deadLetterRetryDelay = 30 * time.Second // the backoff after a dead letter could not be stored
)

// worker runs the events that the dispatcher of one reader assigns to this node.
type worker struct {
	mu       sync.Mutex
	term     uint64 // the highest term seen; earlier ones are rejected
	fence    uint64 // the highest fencing token seen
	running  map[runID]*activeRun
	finished []events.Run
}

type runID struct {
	kind string
	seq  uint64
}

// activeRun is an event that the worker has accepted and not yet finished.
type activeRun struct {
	record events.Run // guarded by worker.mu
	result result     // valid once done is closed
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// wait returns the result of the run. If ctx is canceled during the wait, the handler is canceled too.
func (r *activeRun) wait(ctx context.Context) result {
	defer context.AfterFunc(ctx, func() { r.cancel(context.Cause(ctx)) })()
	<-r.done
	return r.result
}

// acceptTerm records the term of an assignment, and returns false if it is superseded. The caller must hold w.mu.
func (w *worker) acceptTerm(a assignment) bool {
	w.term, w.fence = max(w.term, a.Term), max(w.fence, a.Fence)
	return a.Term == w.term
}

// handleRun handles runKind.
func (g *Groups) handleRun(ctx context.Context, m *handler.Message) (handler.Answer, error) {
	a := decodeAssignment(m.Data)
	r := result{Is: statusRefused}
	if s, ok := g.subscriptions[a.Kind]; ok {
		r = g.runEvent(ctx, s, a)
		r.offer = g.offerFor(a.Kind)
	}
	return handler.Answer{Data: encodeJSON(r)}, nil
}

func (g *Groups) offerFor(kind string) offer {
	r, s := g.Kinds[kind], g.subscriptions[kind]
	return offer{Slots: r.Slots(handler.Keyed), ClusterLimit: r.ClusterLimit, Rate: s.Rate, Per: s.Per}
}

// runEvent runs an assignment and remembers its result.
func (g *Groups) runEvent(ctx context.Context, s Subscription, a assignment) result {
	w, id := g.workers[s.reader()], runID{a.Kind, a.Seq}
	runCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	run := &activeRun{record: a.Run, result: result{Is: statusRefused}, cancel: cancel, done: make(chan struct{})}
	w.mu.Lock()
	current, duplicate := w.acceptTerm(a), w.running[id] != nil
	if current && !duplicate {
		w.running[id] = run
	}
	w.mu.Unlock()
	switch {
	case !current:
		return result{Is: statusSuperseded}
	case duplicate: // It is still running from before this node was declared dead.
		return run.result
	}
	handler.Go(func() { // The handler may call runtime.Goexit.
		defer w.finishRun(id, run)
		g.invokeHandler(runCtx, s, a, run)
	})
	return run.wait(ctx)
}

// finishRun remembers the result of a run and wakes its waiters.
func (w *worker) finishRun(id runID, run *activeRun) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer close(run.done)
	delete(w.running, id)
	record := run.record
	switch run.result.Is {
	case statusDone:
		record.Done = true
	case statusFailed:
		record.Attempts = run.result.attemptsAfter(record.Attempts, time.Now())
	default:
		return
	}
	w.finished = append(w.finished[max(len(w.finished)-maxRemembered+1, 0):], record)
}

// invokeHandler acquires a handler slot, runs the handler and stores the outcome in run.
func (g *Groups) invokeHandler(ctx context.Context, s Subscription, a assignment, run *activeRun) {
	r, trusted := g.Kinds[a.Kind], g.Trusted()
	if r.Paused() || trusted.Err() != nil {
		return // An untrusted node may be declared dead and its events run elsewhere.
	}
	defer context.AfterFunc(trusted, func() { run.cancel(context.Cause(trusted)) })()
	if !r.TryAcquireSlot(handler.Keyed) {
		waiting, stop := context.WithTimeout(ctx, slotWait)
		defer stop()
		if r.AcquireSlot(waiting, handler.Keyed) != nil {
			return
		}
	}
	in, deadLetter := g.loadEvent(ctx, s, a, &run.result)
	if in == nil || g.Trusted().Err() != nil {
		r.ReleaseSlot(handler.Keyed)
		return
	}
	if a.Crashes > 0 && a.Failures == 0 { // After a failure, this is a retry and not a failover.
		g.OnFailover()
	}
	if in.Seq = a.Seq; in.Key != "" {
		in.Fence = a.Fence
	}
	r.Run(ctx, handler.Keyed, in, 0, func(_ handler.Answer, err error) {
		switch step, backoff := r.NextStep(err, a.Failures, ctx.Err() != nil); step {
		case handler.Done:
			run.result.Is = statusDone
		case handler.Retry:
			g.Store.Log.Info("a handler failed",
				"kind", in.Kind, "id", in.ID, "key", in.Key, "attempt", in.Attempt, "pause", backoff, "err", err)
			run.result = result{Is: statusFailed, Backoff: backoff}
		case handler.Snooze, handler.Park: // An event is not a job, so it has no timer to be parked in.
			run.result = result{Is: statusFailed, Backoff: backoff, Snoozed: true}
		case handler.Release:
			run.result.Is = statusStopped
		case handler.Dead:
			run.result = deadLetter(in.Attempt, err)
		}
	})
}

// loadEvent returns an event as its handler sees it, and the function that dead-letters it. If the event cannot run, the
// message is nil and out says why.
func (g *Groups) loadEvent(
	ctx context.Context, s Subscription, a assignment, out *result,
) (*handler.Message, func(attempts int, reason error) result) {
	if a.event == nil {
		m, ok, err := g.findEvent(ctx, s, a.Seq)
		if err == nil && !ok {
			out.Is = statusMissing
		}
		if !ok {
			return nil, nil
		}
		a.event = &m
	}
	key, keyErr := s.keyOf(*a.event)
	m := g.Queue.Event(g.Store.EventEntry(*a.event, a.Kind, a.Position, s.Stream, key))
	deadLetter := func(attempts int, reason error) result {
		if m.DeadLetter(attempts, reason) {
			return result{Is: statusDone}
		}
		return result{Is: statusFailed, Backoff: deadLetterRetryDelay}
	}
	in, err := m.Read(a.Failures, a.Crashes)
	if err = errors.Join(err, keyErr); err != nil {
		*out = deadLetter(a.Failures+a.Crashes, err)
		return nil, nil
	}
	return in, deadLetter
}

// findEvent reads an event from its stream. It returns false if the event has been removed.
func (g *Groups) findEvent(ctx context.Context, s Subscription, seq uint64) (streams.Message, bool, error) {
	stream := g.stored.StreamOf(s.reader())
	if s.Stream == "" {
		return streams.Find(ctx, g.Store.NC, stream, seq)
	}
	// A foreign stream need not allow direct gets, and its last message may be removed too.
	m, ok, err := streams.Get(ctx, g.Store.NC, stream, streams.Query{Seq: seq})
	if err == nil && !ok {
		var b events.Bounds
		if b, err = g.stored.Bounds(ctx, s.reader()); err == nil && b.Last >= seq {
			return streams.Get(ctx, g.Store.NC, stream, streams.Query{Seq: seq})
		}
		err = errors.Join(err, errors.New("the leader of the stream is behind"))
	}
	return m, ok, err
}

// handleStatus handles statusKind.
func (g *Groups) handleStatus(ctx context.Context, m *handler.Message) (handler.Answer, error) {
	a := decodeAssignment(m.Data)
	w := g.workers[a.Reader]
	switch {
	case w == nil:
		return handler.Answer{Data: encodeJSON(report{})}, nil
	case a.Seq > 0:
		return handler.Answer{Data: encodeJSON(w.awaitResult(ctx, a))}, nil
	}
	r := w.buildReport(a)
	r.Offers, r.Patterns = map[string]offer{}, map[string]string{}
	for kind, s := range g.subscriptions {
		if s.reader() == a.Reader {
			r.Offers[kind], r.Patterns[kind] = g.offerFor(kind), s.Pattern
		}
	}
	// Omitting the older results can only cause repeats.
	limit := int(g.Store.NC.MaxPayload())
	r.Finished = r.Finished[max(len(r.Finished)-limit/maxReportedRunBytes, 0):]
	data := encodeJSON(r)
	for ; len(data) > limit-1024 && len(r.Finished) > 0; data = encodeJSON(r) {
		r.Finished = r.Finished[len(r.Finished)/2+1:]
	}
	return handler.Answer{Data: data}, nil
}

func (w *worker) buildReport(a assignment) report {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := report{Superseded: !w.acceptTerm(a), Fence: w.fence, Finished: slices.Clone(w.finished)}
	for _, run := range w.running {
		r.Running = append(r.Running, run.record)
	}
	return r
}

// awaitResult returns the result of an event that an earlier dispatcher has assigned.
func (w *worker) awaitResult(ctx context.Context, a assignment) result {
	w.mu.Lock()
	if !w.acceptTerm(a) {
		w.mu.Unlock()
		return result{Is: statusSuperseded}
	}
	if run := w.running[runID{a.Kind, a.Seq}]; run != nil {
		run.record.Term, run.record.Position = a.Term, a.Position
		w.mu.Unlock()
		return run.wait(ctx)
	}
	defer w.mu.Unlock()
	for i, r := range slices.Backward(w.finished) {
		if r.Kind != a.Kind || r.Seq != a.Seq {
			continue
		}
		if w.finished[i].Term, w.finished[i].Position = a.Term, a.Position; r.Done {
			return result{Is: statusDone}
		} else if r.Failures > a.Failures {
			return result{Is: statusFailed, Backoff: time.Until(time.UnixMilli(r.RetryAt))}
		}
		break
	}
	return result{Is: statusStopped}
}

// FlushCheckpoints waits up to 2 s until the checkpoints record every event that this node has finished. A node calls it
// before it leaves, because no dispatcher can ask it afterwards.
func (g *Groups) FlushCheckpoints(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, streams.RequestTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for reader, w := range g.workers {
		w.mu.Lock()
		runs := slices.Clone(w.finished)
		w.mu.Unlock()
		wg.Go(func() {
			for len(runs) > 0 && !g.ensureCheckpointed(ctx, reader, runs) && streams.Wait(ctx, retryDelay/2) {
			}
		})
	}
	wg.Wait()
}

// ensureCheckpointed reports whether the checkpoint records the runs. It adds them if the reader has no dispatcher.
func (g *Groups) ensureCheckpointed(ctx context.Context, reader wire.Reader, runs []events.Run) bool {
	c, err := g.stored.Load(ctx, reader)
	if err != nil || !applyRuns(c, runs) {
		return err == nil
	}
	if c.Node != "" {
		return false
	}
	_, err = g.stored.Save(ctx, reader, c)
	return err == nil
}

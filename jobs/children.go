package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

const (
	// A job that waits for others also polls them, at growing intervals. The first releases wake nobody, and outcomes
	// must be collected before their records expire.
	minPollInterval, maxPollInterval = time.Minute, retentionFinal / 2

	// maxConcurrentReads limits the requests of one job, so that it leaves permits for others.
	maxConcurrentReads = 32
)

// AwaitJobs returns nil once all the given jobs are done, failed or canceled. Until then the job is suspended, and the
// rules of [Sleep] apply. The outcomes are stored with the waiting job, so afterwards [Result] returns them to its
// handler immediately, even if the other jobs have expired.
//
// Start the jobs inside a [Step], with IDs derived from the ID of the parent. The error is permanent and wraps
// [ErrNotFound] if one of them does not exist, or expired before the first call of AwaitJobs.
func AwaitJobs(ctx context.Context, ids ...string) error {
	return runWait(ctx, typeJob, "", func(r *run, _ string) error {
		if slices.Contains(ids, r.id) {
			return r.stop(cluster.Permanent(errors.New("a job cannot wait for itself")))
		}
		for {
			pending, err := r.collectOutcomes(ctx, ids)
			if len(pending) == 0 || err != nil {
				return err
			}
			if err := r.suspendForJob(ctx, pending); !errors.Is(err, ErrEnded) {
				return err
			}
		}
	})
}

// suspendForJob suspends the run until one of the given jobs has ended. It returns ErrEnded if that has just happened.
func (r *run) suspendForJob(ctx context.Context, pending []string) error {
	s := r.planJobWait(pending)
	err := r.updateRecord(ctx, s.Name, func(j *record) error {
		if j.State == "" || j.State.Ended() {
			return ErrEnded
		}
		if j.notes.Waiters[hashID(r.id)] == s.Timer {
			return errNoChange
		}
		j.notes.Waiters = withEntry(j.notes.Waiters, hashID(r.id), s.Timer)
		return nil
	})
	if err != nil {
		return err
	}
	return r.suspend(s)
}

// planJobWait chooses the one unfinished job that will wake this one, so that children do not contend for a counter.
// Jobs tend to finish in the order of their starts, so the first choice is the last one. Later choices are random, which
// halves the number of unfinished jobs on average, whatever their order is.
func (r *run) planJobWait(pending []string) *suspension {
	id, since := pending[len(pending)-1], r.now().UTC()
	if last := r.loaded.notes.Wait; last.Type == typeJob && !r.finishedJobWait {
		if since = last.Since; slices.Contains(pending, last.Name) {
			id = last.Name
		} else {
			id = pending[rand.IntN(len(pending))]
		}
	}
	w := r.planWait(typeJob, id, min(max(r.now().Sub(since), minPollInterval), maxPollInterval))
	w.Since = since
	return &suspension{wait: w, isOver: func(ctx context.Context) (bool, error) {
		return r.isRecordIn(ctx, id, func(j *record) bool { return j.State == "" || j.State.Ended() })
	}}
}

// collectOutcomes stores the outcomes of the jobs that have ended, and returns the IDs of the others.
func (r *run) collectOutcomes(ctx context.Context, ids []string) (pending []string, err error) {
	last := r.loaded.notes.Wait
	wasWaiting := last.Type == typeJob && slices.Contains(ids, last.Name)
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, known := r.steps.lookUp(outcomeKey(id))
		return known
	})
	batch, size := checkpoints{Steps: map[string]json.RawMessage{}}, 0
	for some := range slices.Chunk(ids, 4*maxConcurrentReads) {
		records := make([]record, len(some))
		err := forEachIndex(len(some), func(i int) (err error) {
			if records[i], err = r.readAwaited(ctx, some[i]); err != nil || len(ids) == 1 {
				return err
			}
			return r.markAwaited(ctx, &records[i])
		})
		if err != nil {
			return nil, err
		}
		for _, j := range records {
			if !j.State.Ended() {
				pending = append(pending, j.ID)
				continue
			}
			data, err := json.Marshal(Job{Kind: j.Kind, State: j.State, Node: j.Node, Result: j.Result, Error: j.Error, Code: j.Code})
			if err == nil && size > 0 && size+len(data) > batchedBytes {
				err = r.saveCheckpoints(ctx, batch)
				batch, size = checkpoints{Steps: map[string]json.RawMessage{}}, 0
			}
			if err != nil {
				return nil, err
			}
			key := outcomeKey(j.ID)
			batch.Steps[key], size = data, size+len(key)+len(data)
		}
	}
	if len(pending) == 0 {
		r.finishedJobWait = r.finishedJobWait || wasWaiting
		batch.Finished = []checkpoint{{Type: typeJob, At: r.now().UnixMilli()}}
		if wasWaiting {
			batch.Finished[0].Since = last.Since.UnixMilli()
		}
	}
	if size > 0 {
		err = r.saveCheckpoints(ctx, batch)
	}
	return pending, err
}

// markAwaited keeps an unfinished job from expiring between two polls of the job that awaits it, and updates j.
func (s store) markAwaited(ctx context.Context, j *record) error {
	if j.State.Ended() || j.isAwaited() {
		return nil
	}
	return s.updateRecord(ctx, j.ID, func(stored *record) error {
		if stored.State.Ended() {
			*j = *stored
		}
		if !stored.isActive() {
			return errNoChange
		}
		stored.notes.Awaited = true
		return nil
	})
}

// readAwaited returns the record of a job that must exist.
func (s store) readAwaited(ctx context.Context, id string) (found record, err error) {
	read := func(id string) error {
		return s.updateRecord(ctx, id, func(j *record) error { // Unlike a plain read, this confirms that a job is missing.
			if found = *j; j.State != "" && !j.isPointer() {
				return errNoChange
			}
			return cluster.Permanent(fmt.Errorf("%.200s: %w: start it first, and await it before its retention expires "+
				"(24 hours after it finished, unless its kind has a longer jobs.Retention)", id, ErrNotFound))
		})
	}
	err = s.applyToJob(ctx, id, read, func(series) error { // The latest run would change between two runs of the handler.
		return cluster.Permanent(fmt.Errorf("%.200s was started with Coalesce or Reusable: await the ID of a run, "+
			"which Get returns, and store it in the step that starts the job", id))
	})
	return found, err
}

func outcomeKey(id string) string { return outcomePrefix + hashID(id) }

// currentRun returns the run whose handler got ctx, or nil if there is none or it belongs to another cluster.
func currentRun(ctx context.Context, n *cluster.Node) *run {
	if r, _ := ctx.Value(runKey{}).(*run); r != nil && r.node.Cluster() == n.Cluster() {
		return r
	}
	return nil
}

// findOutcome returns the outcome of a job that AwaitJobs has stored. r may be nil.
func (r *run) findOutcome(id string) (data json.RawMessage, ok bool) {
	if r == nil {
		return nil, false
	}
	return r.steps.lookUp(outcomeKey(id))
}

// childTracker tracks the jobs that a handler starts, until they are stored with its next write.
type childTracker struct {
	mu      sync.Mutex
	known   map[string]bool // the children of this and earlier runs
	started []checkpoint    // the new children of this run
	stored  int             // how many of started have been stored
}

func (t *childTracker) add(id string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known == nil {
		t.known = map[string]bool{}
	}
	if !t.known[id] {
		t.known[id], t.started = true, append(t.started, checkpoint{Name: id, At: now.UnixMilli()})
	}
}

// addEarlier registers the children of earlier runs. It must be called before the handler starts.
func (t *childTracker) addEarlier(children []checkpoint) {
	if len(children) > 0 {
		t.known = make(map[string]bool, len(children))
	}
	for _, c := range children {
		t.known[c.Name] = true
	}
}

// nextBatch returns about batchedBytes of the children that are not stored yet, and reports whether there are more.
func (t *childTracker) nextBatch() (batch []checkpoint, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.stored
	for size := 0; end < len(t.started) && size < batchedBytes; end++ {
		size += t.started[end].estimateSize()
	}
	return slices.Clone(t.started[t.stored:end]), end < len(t.started)
}

func (t *childTracker) markStored(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stored += n
}

func (t *childTracker) listStarted() []checkpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.started)
}

// CancelWithChildren is like [Cancel], but also cancels the job's children, their children, and so on. A child is a job
// that a handler created by passing its context to [Start]. Unfinished descendants are canceled even if the job itself
// has finished, in which case the error wraps [ErrEnded]. After any other error, call it again.
//
// If the handler is running, the children that it has started since its last step are canceled when it returns. They
// are missed if its node crashes first.
func CancelWithChildren(ctx context.Context, n *cluster.Node, id string) error {
	s := store{n}
	if err := s.applyToRuns(ctx, id, func(id string) error { return s.cancelTree(ctx, id) }); err != nil {
		return fmt.Errorf("jobs: cancel: %w", err)
	}
	return nil
}

// cancelTree cancels one job and its descendants.
func (s store) cancelTree(ctx context.Context, id string) error {
	j, err := s.cancelJob(ctx, id, true, nil)
	if err == nil || errors.Is(err, ErrEnded) {
		all, failure := s.readCheckpoints(ctx, &j)
		if failure == nil {
			failure = s.cancelDescendants(ctx, id, all.Children)
		}
		if failure != nil {
			err = failure
		}
	}
	return err
}

// cancelDescendants cancels children of the job root and their descendants, breadth first.
func (s store) cancelDescendants(ctx context.Context, root string, children []checkpoint) error {
	type edge struct{ parent, child string }
	var level []edge
	seen := map[edge]bool{} // Reused IDs can form a cycle.
	enqueue := func(parent string, children []checkpoint) {
		for _, c := range children {
			if e := (edge{parent, c.Name}); !seen[e] {
				seen[e], level = true, append(level, e)
			}
		}
	}
	for enqueue(root, children); len(level) > 0; {
		edges, found := level, make([][]checkpoint, len(level))
		err := forEachIndex(len(edges), func(i int) error {
			j, err := s.cancelJob(ctx, edges[i].child, true, func(j *record) bool { return j.notes.Parent == edges[i].parent })
			if errors.Is(err, ErrNotFound) {
				return nil
			} else if err != nil && !errors.Is(err, ErrEnded) {
				return fmt.Errorf("child %.200s: %w", edges[i].child, err)
			}
			all, err := s.readCheckpoints(ctx, &j)
			found[i] = all.Children
			return err
		})
		if err != nil {
			return err
		}
		level = nil
		for i, e := range edges {
			enqueue(e.child, found[i])
		}
	}
	return nil
}

// forEachIndex calls f for 0 to n-1, several at a time. It stops at the first error and returns it.
func forEachIndex(n int, f func(i int) error) error {
	var (
		next    atomic.Int64
		failure atomic.Pointer[error]
		workers sync.WaitGroup
	)
	for range min(n, maxConcurrentReads) {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && failure.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}

package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// resultPollInterval is how often a node looks for changes whose notification was lost.
	resultPollInterval = 2 * time.Second
	// rereadsPerPoll is how many jobs are reread from the bucket's leader in each round, in rotation. Only such a read
	// reveals that a record has expired or was purged.
	rereadsPerPoll = 4
	// rereadsWithoutBatches replaces rereadsPerPoll if the NATS user may not use direct gets.
	rereadsWithoutBatches = 256

	jobsPerBatch, batchBytes = 500, 1 << 20 // The server refuses more than 1,024 subjects per request.
)

// Result blocks until a job finishes and returns its handler's result. If the job failed, the error is a
// [*cluster.HandlerError]. The error wraps [ErrCanceled] if the job was canceled, [ErrNoResult] if its result was dropped
// to make space, and [ErrNotFound] if no job has this ID.
//
// Thousands of calls can wait on one node, because they share their requests. Once Result has found the job, it
// keeps waiting through a NATS outage. Inside a handler, call [AwaitJobs] first, which holds no handler slot.
func Result[R any](ctx context.Context, n *cluster.Node, id string) (result R, err error) {
	r := currentRun(ctx, n)
	o, ok, err := r.findOutcome(id)
	if !ok && err == nil {
		defer r.warnIfBlocked(id)()
		var j record
		j, err = storeOf(n).awaitEnd(ctx, id)
		o = outcomeOf(&j)
	}
	switch {
	case err != nil:
	case o.State == jobrecord.Failed:
		return result, &cluster.HandlerError{Node: o.Node, Kind: o.Kind, Code: o.Code, Message: o.Error}
	case o.State == jobrecord.Canceled:
		err = ErrCanceled
	case jobrecord.IsResultDropped(o.State, o.Code):
		err = ErrNoResult
	default:
		err = exactjson.Unmarshal(o.Result, &result)
	}
	return result, opError("result", err)
}

// awaitEnd blocks until the job is done, failed or canceled, and returns its record.
func (s *store) awaitEnd(ctx context.Context, id string) (j record, err error) {
	w, stop := s.watchJob(id)
	defer stop()
	if w.subErr != nil {
		return j, w.subErr
	}
	seen := w.snapshot()
	if j, err = s.findJob(ctx, id); err == nil && j.ID != id && !j.State.Ended() {
		return s.awaitEnd(ctx, j.ID) // The ID names a series, and j is its latest run.
	} else if err == nil {
		err = access.SubscribeDenied(s.node.Conn(), w.sub.Subject) // A refusal arrives before the reply to the read.
	}
	for err == nil && !j.State.Ended() {
		awaited := j.OutcomeName()
		w.revision.Store(j.Revision)
		select {
		case <-seen.changed:
			previous := seen
			seen = w.snapshot()
			if isNewer(&seen.notified, &j) {
				j = seen.notified
			}
			if seen.rereads != previous.rereads && !j.State.Ended() {
				err = s.rereadJob(ctx, id, &j)
			}
			if errors.Is(err, ErrNotFound) && isNewer(&seen.unsynced, &j) { // The job has ended, and was deleted since.
				j, err = seen.unsynced, nil
			}
			j, err = s.preferAwaited(ctx, id, awaited, j, err)
		case <-s.node.Done():
			err = cluster.ErrClosed
		case <-ctx.Done():
			err = outcome.Ended(ctx)
		}
	}
	if err != nil && ctx.Err() != nil && j.State != "" {
		job, why := s.describe(&j), ""
		if job.Error != "" {
			why = " (" + job.Error + ")"
		}
		err = fmt.Errorf("the job is %s%s: %w", job.State, why, err)
	}
	return j, err
}

// isNewer also compares times, because revisions go back when a bucket is restored from a backup.
func isNewer(j, other *record) bool {
	return j.Revision > other.Revision || j.Changed.After(other.Changed)
}

// rereadJob replaces j with the stored record. It ignores transient errors, so that a wait outlasts a NATS outage.
func (s *store) rereadJob(ctx context.Context, id string, j *record) error {
	ctx, cancel := context.WithTimeout(ctx, 2*natsio.RequestTimeout)
	defer cancel()
	current, err := s.findJob(ctx, id)
	switch {
	case err == nil:
		*j = current
	case errors.Is(err, ErrNotFound), natsio.IsPermanent(err):
		return err
	}
	return nil
}

// watchJob subscribes to the changes of a job until stop is called. All waiters of a job on a node share one
// subscription, and all jobs share one poller.
func (s *store) watchJob(id string) (w *watchedJob, stop func()) {
	p, leavePoller := s.pollers.Acquire(struct{}{}, s.startPoller)
	subject := s.records.Subject(id)
	w, leaveJob := p.jobs.Acquire(subject, func() *watchedJob {
		return &watchedJob{subject: subject, state: watchState{changed: make(chan struct{})}}
	})
	w.subscribe.Do(func() { w.sub, w.subErr = s.node.Conn().Subscribe(s.feedSubject(id), w.handleChange) })
	return w, func() {
		if leaveJob() && w.subErr == nil {
			_ = w.sub.Unsubscribe() // This fails only if the connection is closed.
		}
		if leavePoller() {
			p.cancel()
			p.running.Wait()
		}
	}
}

// watchedJob is the state that all waiters of one job on a node share.
type watchedJob struct {
	subject   string
	subscribe sync.Once
	sub       *nats.Subscription
	subErr    error
	revision  atomic.Uint64 // the revision that a waiter has last seen, or 0 before the first read

	// These fields are owned by the poller.
	polled      uint64 // polling is complete up to this sequence number
	rereadRound int    // the round in which the job was last reread

	mu    sync.Mutex
	state watchState
}

type watchState struct {
	notified record        // the record in the last notification
	unsynced record        // an ended record that may not have been on disk when its notification was sent
	rereads  int           // how often the waiters have been told to read the record themselves
	changed  chan struct{} // closed when this state is replaced
}

func (w *watchedJob) snapshot() watchState {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state
}

// wakeWaiters applies change to the state and wakes the waiters.
func (w *watchedJob) wakeWaiters(change func(*watchState)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.state)
	close(w.state.changed)
	w.state.changed = make(chan struct{})
}

func (w *watchedJob) requestReread() { w.wakeWaiters(func(s *watchState) { s.rereads++ }) }

func (w *watchedJob) handleChange(m *nats.Msg) {
	j, err := jobstore.Decode(read.DecodeDirect(m))
	switch {
	case err != nil || j.State == "": // The read reports what is wrong with the record.
		w.requestReread()
	case j.State.Ended() && write.IsFromBatch(m.Header): // The read waits until the batch is on disk.
		w.wakeWaiters(func(s *watchState) { s.unsynced, s.rereads = j, s.rereads+1 })
	default:
		w.wakeWaiters(func(s *watchState) { s.notified = j })
	}
}

// poller finds the changes whose notification was lost, because the connection was interrupted or the bucket has a new
// leader. It only tells the waiters which records to reread.
type poller struct {
	*store
	jobs    flight.Registry[string, *watchedJob] // by subject
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (s *store) startPoller() *poller {
	ctx, cancel := context.WithCancel(context.Background())
	p := &poller{store: s, cancel: cancel}
	p.running.Go(func() { p.run(ctx) })
	return p
}

func (p *poller) run(ctx context.Context) {
	var probe read.ActivityProbe
	rereads := rereadsPerPoll
	for round := 1; natsio.Sleep(ctx, resultPollInterval); round++ {
		all := slices.DeleteFunc(p.jobs.Values(), func(w *watchedJob) bool { return w.revision.Load() == 0 })
		for _, w := range all {
			w.rereadRound = cmp.Or(w.rereadRound, round) // New jobs join the end of the rotation, or they would starve old ones.
		}
		slices.SortFunc(all, func(a, b *watchedJob) int { return cmp.Compare(a.rereadRound, b.rereadRound) })
		for _, w := range all[:min(len(all), rereads)] {
			w.rereadRound = round
			w.requestReread()
		}
		if len(all) <= rereads || rereads == rereadsWithoutBatches {
			continue
		}
		active, err := probe.ShouldPoll(ctx, p.node.Conn(), p.names().Stream(wire.Jobs))
		if active {
			err = p.pollJobs(ctx, all)
		}
		if errors.Is(err, natsio.ErrDenied) {
			rereads = rereadsWithoutBatches
		} else if err != nil {
			probe = read.ActivityProbe{} // The next round polls again.
		}
	}
}

// pollJobs reads the records that have changed since the last poll, in batches and from any replica.
func (p *poller) pollJobs(ctx context.Context, all []*watchedJob) error {
	for _, w := range all {
		w.polled = max(w.polled, w.revision.Load())
	}
	slices.SortFunc(all, func(a, b *watchedJob) int { return cmp.Compare(a.polled, b.polled) })
	for batch := range slices.Chunk(all, jobsPerBatch) {
		if err := p.pollBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// pollBatch fetches the changed records of a batch, oldest first. A replica may lag, but it stores messages in order, so
// its reply is complete up to its last record.
func (p *poller) pollBatch(ctx context.Context, batch []*watchedJob) error {
	q := read.Query{Seq: batch[0].polled + 1, Batch: len(batch), MaxBytes: batchBytes}
	for _, w := range batch {
		q.MultiLast = append(q.MultiLast, w.subject)
	}
	revisions := map[string]uint64{}
	// Every page covers at least one job, so this bound suffices for the changes made before the round.
	for pages, more := 0, true; more && pages < len(batch); pages++ {
		page, err := read.PeekPage(ctx, p.node.Conn(), p.names().Stream(wire.Jobs), q)
		if err != nil {
			return err
		}
		more = false
		for _, m := range page {
			revisions[m.Subject], q.Seq, more = m.Seq, m.Seq+1, m.Pending() > 0
		}
	}
	for _, w := range batch {
		if revisions[w.subject] > w.revision.Load() {
			w.requestReread() // polled stays behind, so the next poll repeats this if the read fails.
		} else {
			w.polled = max(w.polled, q.Seq-1)
		}
	}
	return nil
}

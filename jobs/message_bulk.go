package jobs

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/inspect/queued"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
)

// The search for the message of one job reads hundreds of others. A bulk cancellation therefore changes the records first,
// and then finds the messages of a kind in one pass over its queues.

const (
	// maxBulkJobs is how many jobs a bulk operation handles at a time. So many writes can share a disk sync.
	maxBulkJobs = 256
	// interruptGrace is how long a bulk cancellation may take to drop messages after its caller has canceled it. A repeated
	// call would not find them, because a canceled job forgets its queue.
	interruptGrace = 10 * time.Second

	// A bulk cancellation drops messages early if its records take maxPendingBytes, counting recordBytes and the body for each.
	maxPendingBytes, recordBytes = 64 << 20, 3 << 10
	// minJobsPerPass is the number of jobs from which a pass is cheaper than a search for each.
	minJobsPerPass = 8
	// scannedPerJob is about what the search for one message costs, in messages of up to scannedBytes. A pass that has read as
	// much for each of its jobs gives up, because they are too few for the length of the queue.
	scannedPerJob, scannedBytes = 500, 1 << 10
	// passMargin is how much earlier than the oldest record a pass begins. The message of a series precedes its record.
	passMargin = time.Second
)

// bulkCancel cancels many jobs, also concurrently. Its user must finally call dropMessages.
type bulkCancel struct {
	*store
	total int // the number of jobs, or 0 if it is unknown
	reads jobstore.SharedReads
	begun atomic.Int64 // the number of calls of cancel

	turn         flight.Limiter[struct{}] // guards the following fields, and holds up cancellations during an early drop
	canceled     int
	pending      []*jobstore.Change // the cancellations whose messages have yet to be dropped
	pendingBytes int
}

// cancel is cancelJob, but leaves the message of the job to dropMessages.
func (b *bulkCancel) cancel(ctx context.Context, id string, e jobrecord.Cancel) (record, error) {
	b.begun.Add(1)
	j, err := b.records.ReadTogether(ctx, &b.reads, id)
	if err != nil {
		return record{}, err
	}
	c, err := b.records.UpdateFrom(lingerIfMany(ctx, int(b.begun.Load())), &j, e)
	if !c.Stored() {
		return c.After, err
	}

	release, _ := b.turn.Acquire(context.WithoutCancel(ctx), struct{}{}) // It fails only if its context is done.
	defer release()
	b.canceled++
	core.Of(b.node).ShowProgress("Canceled", b.canceled, b.total)

	if c.After.State == jobrecord.Canceled { // Otherwise the job needs its message for its undos.
		b.pending = append(b.pending, &c)
		b.pendingBytes += recordBytes + c.Before.Input.Body.Size() + c.Before.EstimateSize()
	}
	if b.pendingBytes > maxPendingBytes {
		b.dropMessages(ctx)
	}
	return c.After, err
}

// lingerIfMany lets the writes for a large number of jobs wait for each other, so that they are stored in groups.
func lingerIfMany(ctx context.Context, jobs int) context.Context {
	if jobs < maxBulkJobs {
		return ctx
	}
	return flight.WithLinger(ctx)
}

// dropMessages is dropCanceledMessage for the pending cancellations.
func (b *bulkCancel) dropMessages(ctx context.Context) {
	type passName struct {
		kind  string
		state cluster.QueuedState
	}
	passes := map[passName][]*jobstore.Change{}
	var single []*jobstore.Change
	for _, c := range b.pending {
		if state, ok := b.classifyMessage(&c.Before); ok {
			name := passName{c.Before.Kind, state}
			passes[name] = append(passes[name], c)
		} else {
			single = append(single, c)
		}
	}
	b.pending = nil
	b.pendingBytes = 0

	for name, changes := range passes {
		if len(changes) >= minJobsPerPass {
			changes = b.dropInOnePass(ctx, name.state, changes)
		}
		single = append(single, changes...)
	}

	_ = flight.ForEach(jobstore.RequestsPerJob, len(single), func(i int) error {
		b.dropCanceledMessage(ctx, &single[i].Before, &single[i].After)
		return ctx.Err()
	})
}

// classifyMessage returns the state of a job's message, which is empty if the record does not tell. It returns false if a
// pass cannot be relied on to find the message.
func (s *store) classifyMessage(j *record) (_ cluster.QueuedState, suitsPass bool) {
	switch {
	case j.State != jobrecord.Waiting, j.IsSuspended():
		return "", false
	case !j.IsUntouched():
		return "", j.Key == "" // The backoff that blocks a key may be unknown to its dispatcher, and should end last.
	case j.Due.After(s.now()):
		return cluster.QueuedDelayed, true
	}
	return cluster.QueuedReady, true
}

// dropInOnePass drops the messages of canceled jobs of one kind. If it gives up, it returns the jobs that it has not reached.
func (s *store) dropInOnePass(ctx context.Context, state cluster.QueuedState, changes []*jobstore.Change) []*jobstore.Change {
	p := &messagePass{store: s, unseen: map[string]*jobstore.Change{}, budget: scannedPerJob * len(changes)}
	for _, c := range changes {
		p.unseen[c.Before.ID] = c
	}
	f, since := findCommonQueue(changes)
	f.State = state

	var unstarted []string
	in, err := s.router.Inspector()
	if err == nil {
		unstarted, err = in.DropPicked(ctx, queued.Filter(f), since, func(ms []queued.Message, scanned int) ([]queued.Message, bool, error) {
			return p.pick(ctx, ms, scanned)
		})
	}
	if outcome.Ignore(err, natsio.ErrDenied) != nil {
		s.node.Config().Log.Warn("cannot drop the messages of canceled jobs, so they stay queued until their turn", "kind", f.Kind, "err", err)
	}

	slices.Sort(unstarted)
	_ = flight.ForEach(maxBulkJobs, len(changes), func(i int) error {
		if _, isGone := slices.BinarySearch(unstarted, changes[i].Before.ID); isGone && changes[i].Before.Resends == 0 {
			s.acknowledgeCanceled(lingerIfMany(ctx, len(unstarted)), &changes[i].After)
		}
		return ctx.Err()
	})

	if err != nil || p.budget > 0 { // After a whole pass, the other messages are with a worker.
		return nil
	}
	return slices.DeleteFunc(changes, func(c *jobstore.Change) bool { return p.unseen[c.Before.ID] == nil })
}

// findCommonQueue returns the narrowest filter for the messages of jobs of one kind, and a time that precedes them all.
func findCommonQueue(changes []*jobstore.Change) (common cluster.QueuedFilter, since time.Time) {
	common = queueOf(&changes[0].Before)
	since = changes[0].Before.Changed
	for _, c := range changes {
		own := queueOf(&c.Before)
		if own.Key != common.Key {
			common.Key = ""
		}
		if own.Lane != common.Lane {
			common.Lane = ""
		}
		if own.Node != common.Node {
			common.Node = ""
		}
		since = slices.MinFunc([]time.Time{since, c.Before.Changed, fromMillis(c.Before.Created)}, time.Time.Compare)
	}
	return common, since.Add(-passMargin)
}

// messagePass is the state of one call of dropInOnePass.
type messagePass struct {
	*store
	reads  jobstore.SharedReads
	unseen map[string]*jobstore.Change // by ID
	budget int                         // how many more messages the pass may read
}

// pick is a [queued.Picker] for the messages of the canceled jobs.
func (p *messagePass) pick(ctx context.Context, ms []queued.Message, scanned int) (picked []queued.Message, more bool, err error) {
	var candidates []queued.Message
	var owners []*record
	p.budget -= scanned
	for _, m := range ms {
		p.budget -= len(m.Data) / scannedBytes
		if c := p.unseen[m.ID]; c != nil {
			delete(p.unseen, m.ID)
			candidates = append(candidates, m)
			owners = append(owners, &c.Before)
		}
	}

	isOwn := make([]bool, len(candidates))
	err = flight.ForEach(maxBulkJobs, len(candidates), func(i int) error {
		current, err := p.records.ReadTogether(ctx, &p.reads, owners[i].ID)
		isOwn[i] = err == nil && !isReplaced(owners[i], &current)
		return err
	})
	for i, m := range candidates {
		if isOwn[i] {
			picked = append(picked, m)
		}
	}
	return picked, len(p.unseen) > 0 && p.budget > 0, err
}

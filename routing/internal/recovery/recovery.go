package recovery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/queue"
	"github.com/catga/catga-go/routing/internal/store"
)

const (
	scanInterval = time.Minute
	scanTimeout  = 2 * time.Second // also the delay before a failed scan is retried
)

// Recovery fails over the durable messages of nodes that are gone.
type Recovery struct {
	self   string
	q      *queue.Queue
	view   func() *members.View
	log    *slog.Logger
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Start starts recovery on the node with the ID self. view returns the current membership view. log may be nil.
func Start(self string, q *queue.Queue, view func() *members.View, log *slog.Logger) *Recovery {
	ctx, cancel := context.WithCancel(context.Background())
	r := &Recovery{self: self, q: q, view: view, log: cmp.Or(log, slog.New(slog.DiscardHandler)), cancel: cancel}
	r.wg.Go(func() { r.releaseLostWork(ctx) })
	r.wg.Go(func() { r.superviseTasks(ctx) })
	return r
}

// Close stops recovery and waits for its goroutines. Other nodes take over its tasks.
func (r *Recovery) Close() {
	r.cancel()
	r.wg.Wait()
}

// releaseLostWork follows the membership view and releases the work-queue messages that lost nodes had in flight.
func (r *Recovery) releaseLostWork(ctx context.Context) {
	for before := (*members.View)(nil); ; {
		now := r.view()
		for _, kind := range kindsToRelease(before, now, r.self) {
			r.wg.Go(func() {
				r.warnOnError(ctx, r.q.Release(ctx, kind),
					"cannot release the messages of a dead node; they will be redelivered after 15s", "kind", kind)
			})
		}
		before = now
		select {
		case <-now.Over:
		case <-ctx.Done():
			return
		}
	}
}

// superviseTasks starts and stops the cleanup tasks while this node is responsible for them. It scans the streams every
// minute, and whenever a member leaves or is declared dead.
func (r *Recovery) superviseTasks(ctx context.Context) {
	var before *members.View
	var stored store.Contents
	running := map[task]context.CancelFunc{}
	scanTicker := time.NewTicker(scanInterval)
	defer scanTicker.Stop()
	for due := true; ; {
		now := r.view()
		due, before = due || anyMemberEnded(before, now), now
		var wanted map[task]bool
		if now.Fresh && members.Turn("", now.Workers("")) == r.self {
			if due {
				scanTicker.Reset(scanTimeout)
				if contents, ok := r.scanStreams(ctx); ok {
					stored, due = contents, false
					scanTicker.Reset(scanInterval)
				}
			}
			wanted = planTasks(now, stored)
		} else {
			due = true // Scan as soon as this node becomes responsible.
		}
		for t, stop := range running {
			if !wanted[t] {
				stop()
				delete(running, t)
			}
		}
		for t := range wanted {
			if running[t] == nil {
				ctx, stop := context.WithCancel(ctx)
				running[t] = stop
				r.wg.Go(func() { r.runTask(ctx, t) })
			}
		}
		select {
		case <-now.Over:
		case <-scanTicker.C:
			due = true
		case <-ctx.Done():
			return
		}
	}
}

// scanStreams lists the mailboxes and work queues that hold messages, and purges handled broadcasts. It returns false
// if the listing failed.
func (r *Recovery) scanStreams(ctx context.Context) (stored store.Contents, ok bool) {
	scanCtx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	stored, err := r.q.Contents(scanCtx)
	if err != nil {
		r.warnOnError(ctx, err, "cannot scan for orphaned messages; retrying")
		return stored, false
	}
	_, err = r.q.PurgeBroadcasts(scanCtx)
	r.warnOnError(ctx, err, "cannot purge handled broadcasts; retrying at the next scan")
	return stored, true
}

// warnOnError logs err unless it is nil or caused by this node's shutdown.
func (r *Recovery) warnOnError(ctx context.Context, err error, msg string, attrs ...any) {
	if err != nil && ctx.Err() == nil && !errors.Is(err, nats.ErrConnectionClosed) {
		r.log.Warn(msg, append(attrs, "err", err)...)
	}
}

// runTask runs t, and repeats it every scanInterval until ctx is canceled.
func (r *Recovery) runTask(ctx context.Context, t task) {
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	// An expiry waits one interval first, because a node that has just registered may not be in the view yet.
	for wait := t.expired; ; wait = true {
		if wait {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
		}
		var err error
		if t.node != "" {
			err = r.q.Transfer(ctx, t.node, t.policy)
		} else {
			err = r.q.Expire(ctx, t.kind)
		}
		r.warnOnError(ctx, err, "cannot move orphaned messages; retrying", "node", t.node, "kind", t.kind)
	}
}

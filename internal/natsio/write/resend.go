package write

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// stallTime is how long a write is pending before a Resender asks who leads its stream, and how often it asks.
const stallTime = 200 * time.Millisecond

// Resender aborts the pending writes that a failover has lost, so that they are resent before RequestTimeout has
// passed. A write counts as lost if its stream has elected a leader, or the client has reconnected, since it was sent.
// It may have been stored nevertheless, so it needs a deduplication ID.
//
// A Resender learns of a new leader from the stream's info, which it requests only while a write is stalled. The
// server's advisory would need a subscription and a permission that existing NATS users lack, and a client that is
// reconnecting would miss it.
//
// A Resender is safe for concurrent use. It needs no Close, because its requests are canceled with the writes. A nil
// Resender aborts nothing.
type Resender struct {
	js       jetstream.JetStream
	streamOf func(subject string) string

	mu         sync.Mutex
	pending    map[uint64]pendingWrite
	lastID     uint64
	scheduled  bool   // whether a call of checkStalled is scheduled
	reconnects uint64 // the connection's count at the last check
	// reconnected is when a check last saw that count change.
	reconnected time.Time
}

type pendingWrite struct {
	ctx     context.Context
	abort   context.CancelFunc // cancels ctx
	subject string
	sent    time.Time
}

// NewResender returns a Resender. streamOf returns the name of the stream that stores a subject.
func NewResender(js jetstream.JetStream, streamOf func(subject string) string) *Resender {
	return &Resender{
		js: js, streamOf: streamOf, pending: map[uint64]pendingWrite{}, reconnects: js.Conn().Stats().Reconnects,
	}
}

// Retry is like RetryTransient for a write to subject, but repeats an attempt as soon as it is known to be lost.
func (r *Resender) Retry(ctx context.Context, subject string, write func(context.Context) error) error {
	return natsio.RetryWatched(ctx, r, subject, write)
}

// Watch returns a context that is also canceled once the writes that were just sent to subject are known to be lost.
// The caller must call stop.
func (r *Resender) Watch(ctx context.Context, subject string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	id := r.AddWrite(ctx, cancel, subject)
	return ctx, func() {
		r.RemoveWrite(id)
		cancel()
	}
}

// AddWrite tracks a write. It is on the path of every send, so it does not allocate, and all writes share one timer.
func (r *Resender) AddWrite(ctx context.Context, abort context.CancelFunc, subject string) (id uint64) {
	if r == nil {
		return 0
	}
	w := pendingWrite{ctx: ctx, abort: abort, subject: subject, sent: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	r.pending[r.lastID] = w
	if !r.scheduled {
		r.scheduled = true
		time.AfterFunc(stallTime, r.checkStalled)
	}
	return r.lastID
}

// RemoveWrite stops tracking a write.
func (r *Resender) RemoveWrite(id uint64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, id)
}

// checkStalled aborts the stalled writes that are lost. Its calls overlap, because a stream without a leader does not
// reply, and the next request must not wait for that timeout.
func (r *Resender) checkStalled() {
	stalled, reconnected := r.collectStalled()
	byStream := map[string][]pendingWrite{}
	for _, w := range stalled {
		if w.sent.Before(reconnected) {
			w.abort()
			continue
		}
		stream := r.streamOf(w.subject)
		byStream[stream] = append(byStream[stream], w)
	}
	var checks sync.WaitGroup
	for stream, writes := range byStream {
		checks.Go(func() { r.abortIfNewLeader(stream, writes) })
	}
	checks.Wait()
}

// collectStalled returns the stalled writes and the time of the last reconnect, and schedules the next check.
func (r *Resender) collectStalled() (stalled []pendingWrite, reconnected time.Time) {
	reconnects := r.js.Conn().Stats().Reconnects
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if reconnects > r.reconnects {
		r.reconnects, r.reconnected = reconnects, now
	}
	for _, w := range r.pending {
		if now.Sub(w.sent) >= stallTime && w.ctx.Err() == nil {
			stalled = append(stalled, w)
		}
	}
	if r.scheduled = len(r.pending) > 0; r.scheduled {
		time.AfterFunc(stallTime, r.checkStalled)
	}
	return stalled, r.reconnected
}

// abortIfNewLeader aborts the writes that were sent before the current leader of stream was ready.
func (r *Resender) abortIfNewLeader(stream string, writes []pendingWrite) {
	ctx, cancel := context.WithTimeout(writes[0].ctx, natsio.RequestTimeout)
	defer cancel()
	info, err := read.PeekInfo(ctx, r.js, stream)
	if err != nil || info.Cluster == nil || info.Cluster.LeaderSince == nil {
		return
	}
	// Both times are from the leader's clock. The margin covers the moment until its subscriptions reach all servers.
	tenure := info.TimeStamp.Sub(*info.Cluster.LeaderSince)
	ready := time.Now().Add(stallTime - tenure)
	for _, w := range writes {
		if w.sent.Before(ready) {
			w.abort()
		}
	}
}

package write

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
)

// oldestGroupingServer is known to sync a batch once. Version 2.14 syncs each of its messages.
const oldestGroupingServer = "2.15.0"

func syncsBatchOnce(nc *nats.Conn) bool {
	return slices.Compare(natsio.ParseVersion(nc.ConnectedServerVersion()), natsio.ParseVersion(oldestGroupingServer)) >= 0
}

// isStandalone reports whether nc is connected to a server that is neither part of a cluster nor a leaf node.
func isStandalone(nc *nats.Conn) bool { return read.IsSingleServer(nc) && nc.IsConnected() }

// reachVerdict reports whether the stream gains from atomic batches. If that depends on how slow individual writes are, it
// stores the sample, and returns those attempts.
func (g *GroupCommit) reachVerdict(ctx context.Context, nc *nats.Conn, sample []*nats.Msg) (isAtomic bool, _ []Attempt) {
	last := g.verdict.Load()
	if last.isCurrent(time.Now()) && !last.isTentative {
		return last.isAtomic, nil
	}
	if isRecent := syncsBatchOnce(nc); !isRecent || !isStandalone(nc) {
		g.verdict.Store(&verdict{isAtomic: isRecent, expires: time.Now().Add(flight.VerdictLifetime)})
		return isRecent, nil
	}
	stopPing := startPing(ctx, nc)
	attempts, replies := storeAndTime(ctx, nc, sample)
	next := last.afterSample(replies, stopPing(), time.Now())
	if !slices.ContainsFunc(attempts, func(a Attempt) bool { return a.Seq == 0 }) { // A refusal needs no sync.
		g.verdict.Store(next)
	}
	return next.isAtomic, attempts
}

// publishAlone calls publish. If enough writes are ahead of it to show a slow disk, it also renews an expired verdict. That
// delays no write, whereas a sample would have to be collected first.
func (g *GroupCommit) publishAlone(
	ctx context.Context, nc *nats.Conn, publish func(lost error) (uint64, error), lost error,
) (uint64, error) {
	endedBefore := g.ended.Load()
	ahead := g.begun.Add(1) - 1 - endedBefore
	defer g.ended.Add(1)
	last := g.verdict.Load()
	isDue := ahead >= busyWrites && !last.isCurrent(time.Now()) && isStandalone(nc)
	if !isDue || !g.isTiming.CompareAndSwap(false, true) {
		return publish(lost)
	}
	defer g.isTiming.Store(false)
	w := timedWrite{start: time.Now(), begun: g.begun.Load()}
	stopPing := startPing(ctx, nc)
	seq, err := publish(lost)
	w.ended = g.ended.Load()
	w.end = time.Now()
	w.ahead = max(ahead, w.ended-endedBefore) // Writes that began later can have been sent earlier.
	next := last.afterWrite(w, stopPing())
	next.isAtomic = next.isAtomic && syncsBatchOnce(nc)
	if err == nil {
		g.verdict.CompareAndSwap(last, next) // A sample that was taken meanwhile is more reliable.
	}
	return seq, err
}

// startPing pings the server in the background. The caller must call stop, which does not wait for the reply. It returns
// how long that has taken, or else how long it has been outstanding.
func startPing(ctx context.Context, nc *nats.Conn) (stop func() time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	start := time.Now()
	took := make(chan time.Duration, 1)
	go func() {
		_ = nc.FlushWithContext(ctx) // Without a connection, the write that it accompanies fails too.
		took <- time.Since(start)
	}()
	return func() time.Duration {
		cancel()
		return <-took
	}
}

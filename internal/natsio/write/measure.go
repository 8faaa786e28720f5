package write

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// oldestGroupingServer is known to sync a batch once. Version 2.14 syncs each of its messages.
const oldestGroupingServer = "2.15.0"

func syncsBatchOnce(nc *nats.Conn) bool {
	return slices.Compare(natsio.ParseVersion(nc.ConnectedServerVersion()), natsio.ParseVersion(oldestGroupingServer)) >= 0
}

func (g *GroupCommit) mayBatch(nc *nats.Conn, ms []*nats.Msg) bool {
	return !g.Pipelined && fitsAtomicBatch(ms) && syncsBatchOnce(nc)
}

// isStandalone reports whether nc is connected to a server that is neither part of a cluster nor a leaf node.
func isStandalone(nc *nats.Conn) bool { return read.IsSingleServer(nc) && nc.IsConnected() }

// loadSpeed returns what is known about the server of nc, which may be nothing.
func (g *GroupCommit) loadSpeed(nc *nats.Conn) speed {
	server := nc.ConnectedServerId()
	if s := g.speed.Load(); s != nil && s.server == server {
		return *s
	}
	return speed{server: server}
}

// storeAndMeasure is storePipelined. If a single server could have got the group as a batch, it also records its speed.
func (g *GroupCommit) storeAndMeasure(ctx context.Context, nc *nats.Conn, ms []*nats.Msg) []Attempt {
	if !g.mayBatch(nc, ms) || !isStandalone(nc) {
		attempts, _ := storePipelined(ctx, nc, ms)
		return attempts
	}

	stopPing := startPing(ctx, nc)
	attempts, took := storePipelined(ctx, nc, ms)
	ping := stopPing()

	stored := countStored(attempts) // A refusal needs no sync.
	switch {
	case stored < len(ms) && ctx.Err() != nil:
		g.speed.Store(nil) // The server may have become too slow for a pipelined group, so the next one takes a sample.
	case stored >= sampleSize/2:
		next := g.loadSpeed(nc).afterGroup(stored, took, ping, time.Now())
		g.speed.Store(&next)
	}
	return attempts
}

func countStored(attempts []Attempt) (n int) {
	for _, a := range attempts {
		if a.Seq != 0 {
			n++
		}
	}
	return n
}

// publishAlone calls publish. If enough writes are ahead of it to show a slow disk, it also renews an expired measurement.
// That delays no write, whereas a sample would have to be collected first.
func (g *GroupCommit) publishAlone(
	ctx context.Context, nc *nats.Conn, publish func(lost error) (uint64, error), lost error,
) (seq uint64, err error) {
	others := g.inFlight.Add(1) - 1
	defer func() {
		if err == nil { // A refusal needs no sync.
			g.stored.Add(1)
		}
		g.inFlight.Add(-1)
	}()

	known := g.speed.Load()
	isExpired := known == nil || time.Now().After(known.expires)
	isDue := others >= busyWrites && isExpired && isStandalone(nc)
	if !isDue || !g.isTiming.CompareAndSwap(false, true) {
		return publish(lost)
	}
	defer g.isTiming.Store(false)

	w := timedWrite{start: time.Now(), inFlight: g.inFlight.Load(), storedAtStart: g.stored.Load()}
	stopPing := startPing(ctx, nc)
	seq, err = publish(lost)
	w.storedAtEnd = g.stored.Load() + 1
	w.end = time.Now()

	next := g.loadSpeed(nc).afterWrite(w, stopPing())
	if !syncsBatchOnce(nc) {
		next.perWrite = 0 // Waiting for a group would save no sync.
	}
	if err == nil {
		g.speed.CompareAndSwap(known, &next) // A group that was measured meanwhile is more reliable.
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

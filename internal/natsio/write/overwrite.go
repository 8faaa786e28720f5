package write

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// During an atomic batch, nats-server deletes the values that the batch overwrites before it has synced the new ones, even
// with sync_interval: always. A power failure then destroys both, unless a Raft log repeats the batch or an embedded server
// completes it. Nothing that a client sends forces the sync, so elsewhere such writes stay out of batches.

// overwriteGuard knows whether the batches of one stream may overwrite values. In doubt, they may not. The zero value is
// ready to use.
type overwriteGuard struct {
	latest atomic.Pointer[overwriteVerdict]
}

type overwriteVerdict struct {
	isSafe  bool
	server  string // the ID of the connected server
	expires time.Time
}

// overwrites reports whether m replaces a stored value.
func overwrites(m *nats.Msg) bool {
	revision := m.Header.Get(jetstream.ExpectedLastSubjSeqHeader)
	return revision != "" && revision != "0"
}

// allows reports whether ms may be stored as an atomic batch.
func (g *overwriteGuard) allows(ctx context.Context, nc *nats.Conn, ms []*nats.Msg) bool {
	if !slices.ContainsFunc(ms, overwrites) {
		return true
	}
	if v := g.findCurrent(nc); v != nil {
		return v.isSafe
	}

	v := &overwriteVerdict{server: nc.ConnectedServerId()}
	v.isSafe = recoversBatches(ctx, nc, wire.StreamOfSubject(ms[0].Subject))
	v.expires = time.Now().Add(flight.VerdictLifetime)
	g.latest.Store(v)
	return v.isSafe
}

// excludes reports whether m is known to rule out a batch for any group that it joins. It makes no request.
func (g *overwriteGuard) excludes(nc *nats.Conn, m *nats.Msg) bool {
	v := g.findCurrent(nc)
	return v != nil && !v.isSafe && overwrites(m)
}

// findCurrent returns nil if there is no recent verdict for the server of nc.
func (g *overwriteGuard) findCurrent(nc *nats.Conn) *overwriteVerdict {
	v := g.latest.Load()
	if v == nil || time.Now().After(v.expires) || v.server != nc.ConnectedServerId() {
		return nil
	}
	return v
}

// recoversBatches reports whether a stream is known to regain a batch that a power failure has interrupted.
func recoversBatches(ctx context.Context, nc *nats.Conn, stream string) bool {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout/4) // The writes need the rest of their time.
	defer cancel()

	if !isStandalone(nc) {
		if !access.Allows(ctx, nc, "$JS.API.STREAM.INFO."+stream) {
			return false
		}
		js, _ := jetstream.New(nc) // This fails only for an invalid option.
		info, err := read.PeekInfo(ctx, js, stream)
		switch {
		case err != nil:
			return false
		case info.Config.Replicas > 1:
			return true
		case info.Cluster == nil, info.Cluster.Leader != nc.ConnectedServerName():
			return false // The connected server cannot speak for the one that has the only replica.
		}
	}
	return access.DescribeServer(ctx, nc)[wire.MetadataCompletesBatches] != ""
}

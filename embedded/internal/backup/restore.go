package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/wire"
)

// Restore checks the backup, and then loads it into running servers. It calls report on the calling goroutine.
func (b *Stored) Restore(ctx context.Context, nc *nats.Conn, report func(Progress)) error {
	if err := b.Verify(ctx, report); err != nil {
		return err
	}
	return whileConnected(ctx, nc, restore.NewLoader(b.Source(), restore.Target{Conn: nc, Report: report}).Run)
}

// Source returns what a restore loads.
func (b *Stored) Source() restore.Source {
	source := restore.Source{Lineage: string(b.Lineage())}
	var transient []restore.Stream
	for _, s := range b.Streams {
		source.IsClustered = source.IsClustered || s.Config.Replicas > 1
		if isTransient(s.Name) {
			// The sequences of locks are fencing tokens. They begin at the current time, as in a bucket that a node creates,
			// and so exceed those that were issued after the backup.
			transient = append(transient, s.Emptied(max(s.State.LastSeq+1, uint64(time.Now().UnixMicro()))))
		} else {
			source.Streams = append(source.Streams, s)
		}
	}
	if b.manifest != nil {
		source.IsClustered = b.manifest.IsClustered
	}
	// The transient buckets come last, so that observers do not take an interrupted restore for a cluster.
	source.Streams = slices.Concat(source.Streams, transient)
	return source
}

// isTransient reports whether a stream is restored without its contents.
func isTransient(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && l.Transient
}

// whileConnected runs do with a context that is canceled if the connection drops, because chunks in flight are lost
// then.
func whileConnected(ctx context.Context, nc *nats.Conn, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lost := nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer nc.RemoveStatusListener(lost) // This closes the channel.
	go func() {
		if _, ok := <-lost; ok {
			cancel(nats.ErrDisconnected)
		}
	}()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), nats.ErrDisconnected) {
		return fmt.Errorf("%w during the transfer: try again", nats.ErrDisconnected)
	}
	return err
}

// Package ballast sets storage aside for the time when the NATS account or server is full.
//
// The size limit of a stream reserves nothing against a stream without one, and a full account refuses even a write that
// replaces a larger message. Only a deletion helps then. The ballast is a few messages that exist to be deleted: accepted
// work releases them when it is refused, and new work is admitted only after they are back.
//
// The ballast is stored in the bucket of locks, because every cluster has it, it is never restored from a backup, and the
// permissions of every release allow deleting from it.
package ballast

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/storage"
	"github.com/catga/catga-go/internal/wire"
)

const (
	parts = 8
	// A server notices that it is full only after a message has exceeded its limit, so the ballast on disk outweighs
	// the largest message of a default server.
	diskPartBytes, memoryPartBytes = 256 << 10, 32 << 10
	// bucketShare is the inverse of the share of the bucket that the ballast may take from locks.
	bucketShare = 4
	// usageDelay is the wait after releasing a part in a NATS cluster, whose servers tell each other about the usage of
	// an account up to 1.5 s late. All parts together last longer than that.
	usageDelay = 400 * time.Millisecond
)

// Ballast is one node's access to the ballast of its cluster. It is safe for concurrent use.
type Ballast struct {
	NC      *nats.Conn
	Cluster wire.Cluster
}

// Restore stores the parts that are missing. It returns an error only if the account or the server has no space for
// them. Any other failure says nothing about capacity, and the next call tries again.
func (b *Ballast) Restore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	js, info := b.readBucket(ctx)
	if info == nil {
		return nil
	}
	for n := range parts {
		if info.State.Subjects[b.subject(n)] > 0 {
			continue
		}
		m := &nats.Msg{Subject: b.subject(n), Data: make([]byte, partBytes(info.Config, b.NC.MaxPayload()))}
		_, err := write.Publish(ctx, js, m, write.IfRevision(0))
		if storage.NoteShortage(b.NC, err) {
			return err
		}
		if errors.Is(err, natsio.ErrDenied) {
			break
		}
	}
	return nil
}

// Release deletes one part, and reports whether a refused write is worth another attempt.
func (b *Ballast) Release(ctx context.Context) bool {
	return b.deletePart(ctx) && (read.IsSingleServer(b.NC) || natsio.Sleep(ctx, usageDelay))
}

// deletePart reports whether there was a part to delete.
func (b *Ballast) deletePart(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	_, info := b.readBucket(ctx)
	if info == nil {
		return false
	}
	for n := range parts {
		if info.State.Subjects[b.subject(n)] == 0 {
			continue
		}
		m, found, err := read.Get(ctx, b.NC, info.Config.Name, read.Query{LastBySubj: b.subject(n)})
		if found {
			_, err = write.Delete(ctx, b.NC, info.Config.Name, m.Seq)
		}
		return err == nil // If another node has deleted the part, the space is free all the same.
	}
	return false
}

func (b *Ballast) subject(n int) string { return b.Cluster.KeySubject(wire.Locks, wire.BallastKey(n)) }

// readBucket returns the state of the bucket with the subjects of the ballast, or nil if it cannot be read.
func (b *Ballast) readBucket(ctx context.Context) (jetstream.JetStream, *jetstream.StreamInfo) {
	js, err := jetstream.New(b.NC)
	stream := b.Cluster.Stream(wire.Locks)
	if err != nil || !access.Allows(ctx, b.NC, b.subject(0),
		"$JS.API.STREAM.INFO."+stream, "$JS.API.STREAM.MSG.GET."+stream, "$JS.API.STREAM.MSG.DELETE."+stream) {
		return nil, nil
	}
	info, err := read.Info(ctx, js, stream, b.Cluster.KeySubject(wire.Locks, wire.BallastKeys))
	if err != nil {
		return nil, nil
	}
	return js, info
}

// partBytes returns the size of one part in a bucket with the given configuration.
func partBytes(c jetstream.StreamConfig, maxPayload int64) int64 {
	size := int64(diskPartBytes)
	if c.Storage == jetstream.MemoryStorage {
		size = memoryPartBytes
	}
	if c.MaxBytes > 0 {
		size = min(size, c.MaxBytes/bucketShare/parts)
	}
	return min(size, maxPayload/2)
}

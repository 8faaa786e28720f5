package write

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

var errUnconfirmed = errors.New("the replicas of the bucket have not confirmed the value that was read")

// ConfirmRevision verifies that a subject of a KV bucket is still at revision, where 0 means that it has no message. If
// it is not, [natsio.IsRevisionConflict] reports true for the error. ConfirmRevision makes a single attempt.
//
// It stands in for the conditional write of a read-modify-write that has nothing to write, so unlike a read it does not
// rely on the leader's lease. The write goes to a separate key, so that it neither wakes the watchers of the subject nor
// renews its age. An unreplicated bucket needs no write, and a full one relies on the heartbeats of its replicas.
func ConfirmRevision(ctx context.Context, js jetstream.JetStream, b wire.Bucket, subject string, revision uint64) error {
	info, err := describeBucket(ctx, js, b, subject, revision)
	if err != nil || info.Config.Replicas <= 1 {
		return err
	}
	barrier := &nats.Msg{Subject: b.KeySubject(wire.BarrierKey), Header: nats.Header{read.HeaderOperation: {"DEL"}}}
	_, err = Publish(ctx, js, barrier, IfRevisionOf(revision, subject))
	if natsio.FullnessOf(err) == natsio.StreamFull && info.Cluster != nil { // The leader compares the revision before it checks the space.
		return awaitQuorum(ctx, js, b.Stream(), info.Cluster.Leader)
	}
	if natsio.IsAccountOrServerFull(err) && info.Cluster != nil { // These limits are checked first, so the revision must be read.
		if err := awaitQuorum(ctx, js, b.Stream(), info.Cluster.Leader); err != nil {
			return err
		}
		m, _, err := read.Get(ctx, js.Conn(), b.Stream(), read.Query{LastBySubj: subject})
		if err == nil && m.Seq != revision {
			return newConflict()
		}
		return err
	}
	return err
}

// describeBucket returns a conflict if a subject that should have no message has one. The read of the caller may have
// failed, and the server cannot check the condition of a write against a block that it cannot load.
func describeBucket(
	ctx context.Context, js jetstream.JetStream, b wire.Bucket, subject string, revision uint64,
) (*jetstream.StreamInfo, error) {
	if revision != 0 {
		return read.PeekInfo(ctx, js, b.Stream())
	}
	info, exists, err := read.FindSubject(ctx, js.Conn(), b.Stream(), subject)
	if exists {
		return nil, newConflict()
	}
	return info, err
}

// awaitQuorum waits until a majority of a stream's replicas has answered its leader after the call began, as in Raft's
// ReadIndex. That needs no space in the stream, but takes up to a heartbeat interval of one second.
func awaitQuorum(ctx context.Context, js jetstream.JetStream, stream, leader string) error {
	for start := time.Now(); natsio.Sleep(ctx, 100*time.Millisecond); {
		waited := time.Since(start)
		info, err := read.PeekInfo(ctx, js, stream)
		if err != nil {
			return err
		}
		if info.Cluster == nil || info.Cluster.Leader != leader {
			break
		}
		if age, ok := replicas.OfStream(info).QuorumAge(); ok && age < waited {
			return nil
		}
	}
	return errUnconfirmed
}

package streams

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

var errUnconfirmed = errors.New("the replicas of the bucket have not confirmed the value that was read")

// ConfirmRevision verifies that a subject of a KV bucket is still at revision, where 0 means that it has no message. If
// it is not, [IsRevisionConflict] reports true for the error. ConfirmRevision makes a single attempt.
//
// A leader that is partitioned from its peers keeps answering reads for several seconds, even after they have elected a
// successor. Only a write proves that the quorum agrees. The write goes to a separate key, so that it neither wakes the
// watchers of the subject nor renews its age. An unreplicated bucket needs no write, and a full one relies on
// the heartbeats of its replicas.
func ConfirmRevision(ctx context.Context, js jetstream.JetStream, b wire.Bucket, subject string, revision uint64) error {
	info, err := CurrentInfo(ctx, js, b.Stream())
	if err != nil || info.Config.Replicas <= 1 {
		return err
	}
	barrier := &nats.Msg{Subject: b.KeySubject(wire.BarrierKey), Header: nats.Header{"KV-Operation": {"DEL"}}}
	_, err = js.PublishMsg(ctx, barrier,
		jetstream.WithExpectLastSequenceForSubject(revision, subject), jetstream.WithRetryAttempts(0))
	if Code(err) == jetstream.JSErrCodeStreamWrongLastSequenceConstant {
		return errUnconfirmed // Another write, possibly the previous attempt, is still being replicated.
	}
	if FullnessOf(err) == StreamFull && info.Cluster != nil { // The leader compares the revision before it checks the space.
		return awaitQuorum(ctx, js, b.Stream(), info.Cluster.Leader)
	}
	return ExplainTimeout(js.Conn(), err, barrier.Subject)
}

// awaitQuorum waits until a majority of a stream's replicas has answered its leader after the call began, as in Raft's
// ReadIndex. That needs no space in the stream, but takes up to a heartbeat interval of one second.
func awaitQuorum(ctx context.Context, js jetstream.JetStream, stream, leader string) error {
	for start := time.Now(); Wait(ctx, 100*time.Millisecond); {
		waited := time.Since(start)
		info, err := CurrentInfo(ctx, js, stream)
		if err != nil {
			return err
		}
		if info.Cluster == nil || info.Cluster.Leader != leader {
			break
		}
		votes := 1
		for _, peer := range info.Cluster.Replicas {
			if peer.Current && peer.Active > 0 && peer.Active < waited {
				votes++
			}
		}
		if votes > info.Config.Replicas/2 {
			return nil
		}
	}
	return errUnconfirmed
}

// CurrentInfo returns the configuration and state of a stream in a single request, without listing its subjects.
func CurrentInfo(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return nil, ExplainTimeout(js.Conn(), err, "$JS.API.STREAM.INFO."+stream)
	}
	return s.CachedInfo(), nil
}

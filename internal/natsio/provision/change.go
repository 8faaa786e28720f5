package provision

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// An update of a replicated stream is not atomic. The leader of the JetStream cluster checks a new size against its own
// storage only, and then each replica applies it or not. A replica that refuses keeps the old size, so it evicts what the
// others accept, and its server reports itself as unhealthy, even after a restart. The client gets the first reply only,
// which may be a success. The servers therefore have to be asked before a stream grows.

const (
	// maxReplicas is the most that NATS allows.
	maxReplicas = 5
	// usageReportDelay is how late the leader of a JetStream cluster can learn that a server has freed storage.
	usageReportDelay = 1500 * time.Millisecond
	// replicaRefusalType is the type of the reply to an update that was committed, but has failed on a replica.
	replicaRefusalType = "io.nats.jetstream.api.v1.stream_create_response"
)

// Reconfigure replaces the configuration of a stream, unless one of its servers may be unable to reserve the new size.
func Reconfigure(
	ctx context.Context, js jetstream.JetStream, c wire.Cluster, have *jetstream.StreamInfo, want jetstream.StreamConfig,
) (*jetstream.StreamInfo, error) {
	if err := checkGrowth(ctx, js, c, have, want); err != nil {
		return nil, err
	}
	return updateConfig(ctx, js, have.Config, want)
}

// checkGrowth fails if a server cannot reserve what want adds to a replicated stream. The error wraps
// [outcome.ErrWouldDiscard] if that is unknown because a server is down.
//
// Only the system account can read the storage of a server, but NATS considers every server when it places a new stream,
// and names all reasons if it finds too few. With fewer than maxReplicas servers, the request is a dry run.
func checkGrowth(
	ctx context.Context, js jetstream.JetStream, c wire.Cluster, have *jetstream.StreamInfo, want jetstream.StreamConfig,
) error {
	growth := want.MaxBytes - max(have.Config.MaxBytes, 0)
	if growth <= 0 || have.Cluster == nil || len(have.Cluster.Replicas) == 0 {
		return nil
	}
	probe := jetstream.StreamConfig{
		Name: c.StorageProbe(), MaxBytes: growth, Storage: want.Storage, Replicas: maxReplicas,
		Placement: &jetstream.Placement{Cluster: have.Cluster.Name},
	}
	if want.Placement != nil {
		probe.Placement.Tags = want.Placement.Tags
	}
	if !access.Allows(ctx, js.Conn(), access.StorageProbe(c)...) {
		return nil
	}
	err := natsio.Retry(ctx, js.Conn(), func(ctx context.Context) error { return placeProbe(ctx, js, probe) })
	return judgePlacement(err, replicas.OfStream(have), want)
}

// placeProbe asks NATS to create a stream, and deletes it if it exists afterwards.
func placeProbe(ctx context.Context, js jetstream.JetStream, probe jetstream.StreamConfig) error {
	_, err := js.CreateStream(ctx, probe)
	isTaken := errors.Is(err, jetstream.ErrStreamNameAlreadyInUse)
	if err != nil && !isTaken {
		return access.ExplainTimeout(js.Conn(), err, "$JS.API.STREAM.CREATE."+probe.Name)
	}
	if err := js.DeleteStream(ctx, probe.Name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	if isTaken { // An interrupted check has left its probe behind.
		return placeProbe(ctx, js, probe)
	}
	return nil
}

// judgePlacement turns the result of placeProbe into that of checkGrowth.
func judgePlacement(err error, group replicas.Group, want jetstream.StreamConfig) error {
	switch {
	case err == nil || !natsio.IsPermanent(err):
		return err
	case natsio.Code(err) != codeNoPeers: // The account's limits or permissions forbid the probe.
		return nil
	case cannotReserve(err):
		return explainNoSpace(err, want)
	case strings.Contains(err.Error(), "peer offline") && !group.All(replicas.Follower.IsCurrent):
		return fmt.Errorf("%w: a NATS server of %s is down, and may not have %d bytes for it: start the server, "+
			"or force the change", outcome.ErrWouldDiscard, want.Name, want.MaxBytes)
	}
	return nil
}

func explainNoSpace(err error, want jetstream.StreamConfig) error {
	return fmt.Errorf("NATS does not have %d bytes for %s: shrink other streams, or raise the storage limit of "+
		"the account or of each server (%w)", want.MaxBytes, want.Name, err)
}

// updateConfig changes a stream from old to want. If a replica refuses to grow, it restores the others.
func updateConfig(ctx context.Context, js jetstream.JetStream, old, want jetstream.StreamConfig) (*jetstream.StreamInfo, error) {
	reply, err := requestUpdate(ctx, js, want)
	if !cannotReserve(err) {
		return reply.StreamInfo, err
	}
	refusal := explainNoSpace(err, want)
	if reply.Type != replicaRefusalType {
		return nil, refusal
	}
	if err := restoreConfig(ctx, js, old); err != nil {
		return nil, fmt.Errorf("%w; its replicas now differ, so set a size that fits every server: %w", refusal, err)
	}
	return nil, refusal
}

// restoreConfig undoes an update that only some replicas have applied, even if the caller has given up.
func restoreConfig(ctx context.Context, js jetstream.JetStream, old jetstream.StreamConfig) error {
	return natsio.Retry(context.WithoutCancel(ctx), js.Conn(), func(ctx context.Context) error {
		now, err := read.CurrentInfo(ctx, js, old.Name)
		if err != nil {
			return err
		}
		if old.MaxBytes > 0 && int64(now.State.Bytes) > old.MaxBytes { // NATS would discard what was stored meanwhile.
			old.MaxBytes = neededBytes(now)
		}
		_, err = requestUpdate(ctx, js, old)
		return err
	})
}

// updateReply is the reply to an update. nats.go drops its type.
type updateReply struct {
	*jetstream.StreamInfo
	Type  string              `json:"type"`
	Error *jetstream.APIError `json:"error"`
}

// requestUpdate sends an update, with retries.
func requestUpdate(ctx context.Context, js jetstream.JetStream, c jetstream.StreamConfig) (reply updateReply, err error) {
	subject := "$JS.API.STREAM.UPDATE." + c.Name
	request, err := json.Marshal(c)
	if err != nil {
		return reply, err
	}
	err = natsio.Retry(ctx, js.Conn(), func(ctx context.Context) error {
		reply = updateReply{}
		m, err := js.Conn().RequestWithContext(ctx, subject, request)
		if err != nil {
			return access.ExplainTimeout(js.Conn(), err, subject)
		}
		// A lack of space looks like an outage, but retrying cannot help.
		if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil || cannotReserve(reply.Error) {
			return err
		}
		return reply.Error
	})
	if err == nil && reply.Error != nil {
		return reply, reply.Error
	}
	return reply, err
}

package provision

import (
	"cmp"
	"context"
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
)

// The leader of a JetStream cluster checks an update against its own storage only. A server refuses a size that it cannot
// reserve, and refuses every update if its streams already reserve more than its limit. Its replica then keeps the old
// settings, so it evicts what the others accept, and the server stops that replica at its next start.
//
// Only the system account can read the storage of a server, but NATS considers every server when it places a new stream,
// and names all reasons if it finds too few. With fewer than maxReplicas servers, such a request is a dry run.

const (
	// maxReplicas is the most that NATS allows.
	maxReplicas = 5
	// usageReportDelay is how late the leader of a JetStream cluster can learn that a server has freed storage.
	usageReportDelay = 1500 * time.Millisecond
)

// ErrOverbooked means that a server would refuse any change of a stream. It comes with [outcome.ErrWouldDiscard].
var ErrOverbooked = errors.New("the streams of a NATS server reserve all of its storage, or more")

// checkServers fails if a replica is known to refuse a change, or if a stream grows while one of its servers is down.
func (c Change) checkServers(
	ctx context.Context, js jetstream.JetStream, have *jetstream.StreamInfo, want jetstream.StreamConfig,
) error {
	growth := want.MaxBytes - max(have.Config.MaxBytes, 0)
	if c.spare > 0 {
		return c.requireStorage(ctx, js, have, want, growth+c.spare)
	}
	if !isReplicated(have) || !access.Allows(ctx, js.Conn(), access.StorageProbe(c.Cluster)...) {
		return nil
	}

	err := retryProbe(ctx, js, describeProbe(c.Cluster.StorageProbe(), have, max(growth, 1)))
	return judgePlacement(err, replicas.OfStream(have), want, growth > 0)
}

// requireStorage is like checkServers, but asks for a number of free bytes, and fails if the probe of a replicated stream is
// inconclusive.
func (c Change) requireStorage(
	ctx context.Context, js jetstream.JetStream, have *jetstream.StreamInfo, want jetstream.StreamConfig, free int64,
) error {
	if !isReplicated(have) {
		return c.requireSingleStorage(ctx, js, want, free)
	}
	if subjects := access.StorageProbe(c.Cluster); !access.Allows(ctx, js.Conn(), subjects...) {
		return fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, strings.Join(subjects, " and "))
	}

	err := retryProbe(ctx, js, describeProbe(c.Cluster.StorageProbe(), have, free))
	switch {
	case cannotReserve(err):
		return explainNoSpace(err, want)
	case err != nil && natsio.Code(err) != codeNoPeers:
		return fmt.Errorf("check the storage of the servers: %w", err)
	}
	return judgePlacement(err, replicas.OfStream(have), want, true)
}

// requireSingleStorage is requireStorage for a stream without replicas. Its server applies a change or refuses it, so it is
// enough if the storage is not known to be missing.
func (c Change) requireSingleStorage(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, free int64) error {
	if read.IsSingleServer(js.Conn()) && access.Allows(ctx, js.Conn(), access.StorageProbe(c.Cluster)...) {
		probe := describeInvalidProbe(c.Cluster.StorageProbe(), want.Storage)
		probe.MaxBytes = free
		if err := placeProbe(ctx, js, probe); cannotReserve(err) {
			return explainNoSpace(err, want)
		}
	}
	if !access.Allows(ctx, js.Conn(), "$JS.API.INFO") {
		return nil
	}

	account, err := js.AccountInfo(ctx)
	if err != nil {
		return err
	}
	if q := quotaOf(account, 1); q.isLimited && q.free < free {
		return explainNoSpace(errors.New("the account is nearly full"), want)
	}
	return nil
}

// retryProbe is placeProbe with retries. A lack of storage looks like an outage, but is final.
func retryProbe(ctx context.Context, js jetstream.JetStream, probe jetstream.StreamConfig) error {
	var refusal error
	err := retrySlowRequest(ctx, js, func(ctx context.Context) error {
		err := placeProbe(ctx, js, probe)
		if cannotReserve(err) {
			refusal = err
			return nil
		}
		return err
	})
	return cmp.Or(err, refusal)
}

func isReplicated(info *jetstream.StreamInfo) bool {
	return info.Config.Replicas > 1 && info.Cluster != nil && len(info.Cluster.Replicas) > 0
}

// describeProbe returns a stream of the given size that needs all the servers that can hold a replica of beside.
func describeProbe(name string, beside *jetstream.StreamInfo, size int64) jetstream.StreamConfig {
	placement := jetstream.Placement{Cluster: beside.Cluster.Name}
	if beside.Config.Placement != nil {
		placement.Tags = beside.Config.Placement.Tags
	}
	return jetstream.StreamConfig{Name: name, MaxBytes: size, Storage: beside.Config.Storage, Replicas: maxReplicas, Placement: &placement}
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

// judgePlacement turns the result of placeProbe into that of checkServers.
func judgePlacement(err error, group replicas.Group, want jetstream.StreamConfig, grows bool) error {
	switch {
	case err == nil || !natsio.IsPermanent(err):
		return err
	case natsio.Code(err) != codeNoPeers: // The account's limits or permissions forbid the probe.
		return nil
	case cannotReserve(err) && grows:
		return explainNoSpace(err, want)
	case cannotReserve(err):
		return fmt.Errorf("%w: %w, so a change of %s would cost it its replica: raise its max_file_store, "+
			"or free its disk and restart it", outcome.ErrWouldDiscard, ErrOverbooked, want.Name)
	case grows && strings.Contains(err.Error(), "peer offline") && !group.All(replicas.Follower.IsCurrent):
		return fmt.Errorf("%w: a NATS server of %s is down, and may not have %d bytes for it: start the server, "+
			"or force the change", outcome.ErrWouldDiscard, want.Name, want.MaxBytes)
	}
	return nil
}

// errNoStorage means that a smaller size may fit.
var errNoStorage = errors.New("shrink other streams, or raise the storage limit of the account or of each server")

func explainNoSpace(err error, want jetstream.StreamConfig) error {
	return fmt.Errorf("NATS does not have %d bytes for %s: %w (%w)", want.MaxBytes, want.Name, errNoStorage, err)
}

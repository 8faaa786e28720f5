package provision

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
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
	if !isReplicated(have) || !access.Allows(ctx, js.Conn(), access.StorageProbe(c.Cluster)...) {
		return nil
	}

	growth := want.MaxBytes - max(have.Config.MaxBytes, 0)
	probe := describeProbe(c.Cluster.StorageProbe(), have, max(growth, 1))
	err := natsio.Retry(ctx, js.Conn(), func(ctx context.Context) error { return placeProbe(ctx, js, probe) })
	return judgePlacement(err, replicas.OfStream(have), want, growth > 0)
}

func isReplicated(info *jetstream.StreamInfo) bool {
	return info.Cluster != nil && len(info.Cluster.Replicas) > 0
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

func explainNoSpace(err error, want jetstream.StreamConfig) error {
	return fmt.Errorf("NATS does not have %d bytes for %s: shrink other streams, or raise the storage limit of "+
		"the account or of each server (%w)", want.MaxBytes, want.Name, err)
}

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
)

// The leader of a JetStream cluster checks an update against its own storage only. A server refuses a size that it cannot
// reserve, and refuses every update if its streams already reserve more than its limit. Its replica then keeps the old
// settings, so it may evict what the others accept, and the server stops that replica at its next start.
//
// Only the system account can read the storage of a server, but NATS considers every server when it places a new stream,
// and names all reasons if it finds too few. With fewer than maxReplicas servers, such a request is a dry run. The reasons do
// not name a server. If storage is among them, a probe with fewer replicas therefore shows which servers do have it.

const (
	// maxReplicas is the most that NATS allows.
	maxReplicas = 5
	// usageReportDelay is how late the leader of a JetStream cluster can learn that a server has freed storage.
	usageReportDelay = 1500 * time.Millisecond
)

// ErrOverbooked means that a server would refuse any change of a stream. It comes with [outcome.ErrWouldDiscard].
var ErrOverbooked = errors.New("the streams of a NATS server reserve all of its storage, or more")

// checkServers fails if a replica is known to refuse a change, or if a stream grows while one of its servers is down. isProven
// reports whether all replicas that are up are known to accept the change.
func (c Change) checkServers(
	ctx context.Context, js jetstream.JetStream, have *jetstream.StreamInfo, want jetstream.StreamConfig,
) (isProven bool, err error) {
	growth := want.MaxBytes - max(have.Config.MaxBytes, 0)
	if !isReplicated(have) {
		if c.spare > 0 {
			err = c.requireSingleStorage(ctx, js, want, growth+c.spare)
		}
		return true, err
	}

	p, err := c.probeServers(ctx, js, have, max(growth+c.spare, 1))
	switch {
	case err == nil:
		return p.judge(have, want, growth > 0)
	case !natsio.IsPermanent(err):
		return false, err
	case c.spare == 0: // The account's limits or permissions forbid the probe.
		return false, nil
	case cannotReserve(err):
		return false, explainNoSpace(err, want)
	}
	return false, fmt.Errorf("check the storage of the servers: %w", err)
}

// probeServers finds out which of the servers that can hold a replica of beside have size bytes free.
func (c Change) probeServers(
	ctx context.Context, js jetstream.JetStream, beside *jetstream.StreamInfo, size int64,
) (p placement, err error) {
	if subjects := access.StorageProbe(c.Cluster); !access.Allows(ctx, js.Conn(), subjects...) {
		return p, fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, strings.Join(subjects, " and "))
	}

	probe := describeProbe(c.Cluster.StorageProbe(), beside, size)
	for ; probe.Replicas >= min(len(p.listHosts(beside)), beside.Config.Replicas); probe.Replicas-- {
		p.servers, err = retryProbe(ctx, js, probe)
		switch {
		case err == nil:
			return p, nil
		case natsio.Code(err) == codeNoPeers:
			p.refusal = err
			if !cannotReserve(err) {
				return p, nil
			}
		case probe.Replicas < maxReplicas && natsio.IsPermanent(err): // The account has no tier for this number of replicas.
			p.refusal = nil
		default:
			return p, err
		}
	}
	return p, nil
}

// requireSingleStorage asks for a number of free bytes beside a stream without replicas. Its server applies a change or refuses
// it, so it is enough if the storage is not known to be missing.
func (c Change) requireSingleStorage(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, free int64) error {
	if read.IsSingleServer(js.Conn()) && access.Allows(ctx, js.Conn(), access.StorageProbe(c.Cluster)...) {
		probe := describeInvalidProbe(c.Cluster.StorageProbe(), want.Storage)
		probe.MaxBytes = free
		if _, err := placeProbe(ctx, js, probe); cannotReserve(err) {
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
func retryProbe(ctx context.Context, js jetstream.JetStream, probe jetstream.StreamConfig) (servers []string, err error) {
	var refusal error
	err = retrySlowRequest(ctx, js, func(ctx context.Context) (err error) {
		servers, err = placeProbe(ctx, js, probe)
		if cannotReserve(err) {
			refusal = err
			return nil
		}
		return err
	})
	return servers, cmp.Or(err, refusal)
}

func isReplicated(info *jetstream.StreamInfo) bool {
	return info.Config.Replicas > 1 && info.Cluster != nil && len(info.Cluster.Replicas) > 0
}

// describeProbe returns a stream of the given size that needs all the servers that can hold a replica of beside.
func describeProbe(name string, beside *jetstream.StreamInfo, size int64) jetstream.StreamConfig {
	where := jetstream.Placement{Cluster: beside.Cluster.Name}
	if beside.Config.Placement != nil {
		where.Tags = beside.Config.Placement.Tags
	}
	return jetstream.StreamConfig{Name: name, MaxBytes: size, Storage: beside.Config.Storage, Replicas: maxReplicas, Placement: &where}
}

// placeProbe asks NATS to create a stream, and deletes it if it exists afterwards. It returns the servers that NATS has chosen.
func placeProbe(ctx context.Context, js jetstream.JetStream, probe jetstream.StreamConfig) (servers []string, err error) {
	created, err := js.CreateStream(ctx, probe)
	isTaken := errors.Is(err, jetstream.ErrStreamNameAlreadyInUse)
	if err != nil && !isTaken {
		return nil, access.ExplainTimeout(js.Conn(), err, "$JS.API.STREAM.CREATE."+probe.Name)
	}
	if err := js.DeleteStream(ctx, probe.Name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, err
	}
	if isTaken { // An interrupted check has left its probe behind.
		return placeProbe(ctx, js, probe)
	}
	return listServers(created.CachedInfo(), func(replicas.Follower) bool { return true }), nil
}

// ErrNoStorage means that a smaller size may fit.
var ErrNoStorage = errors.New("shrink other streams, or raise the storage limit of the account or of each server")

func explainNoSpace(err error, want jetstream.StreamConfig) error {
	return fmt.Errorf("NATS does not have %d bytes for %s: %w (%w)", want.MaxBytes, want.Name, ErrNoStorage, err)
}

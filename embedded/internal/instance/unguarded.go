package instance

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// An unverified version of nats-server can ignore the vote guard. A server that needs the guard therefore waits for a proof,
// and without one takes part only in the first start of a cluster. Any other clustered server runs the proof in the background,
// so that its operator is warned before a disk is lost.

const (
	// proofDir exists in the data directory during the proof, because a container may have no other writable directory.
	proofDir = "catga.proof"
	// proofTimeout is when a proof begins anew. It usually takes 2 to 3 s.
	proofTimeout = time.Minute
	// newcomerRole is announced by the scout of a server without streams.
	newcomerRole = "newcomer"
	// newcomerPollInterval is the delay between two surveys of that scout, and between two proofs.
	newcomerPollInterval = 200 * time.Millisecond
)

func (i *Instance) isVoter() bool { return i.Spec.IsClustered() && !i.Spec.IsScout }

// refuseUnguardedRefill returns an error if the votes of this server could replace the data of its peers.
func (i *Instance) refuseUnguardedRefill(ctx context.Context) error {
	if i.Spec.ProveVoteGuard == nil || !i.isVoter() {
		return nil
	}
	_, isRefilling := filestore.New(i.Dir.Store()).ReadRefill()
	if !isRefilling && filestore.HasMetadata(i.Dir.Store()) {
		return nil
	}

	disproof := i.proveVoteGuard(ctx)
	if disproof == nil || ctx.Err() != nil {
		return disproof
	}
	i.warnOfMissingGuard(disproof)

	holder, err := i.findServerWithData(ctx)
	if err != nil || holder == "" {
		return err
	}
	return failure.Errorf(failure.ErrFailed,
		"this server is new or has lost replicas, and could outvote the data on server %s, because the vote guard does not work (%w): "+
			"%s. To add, replace or heal a server, %s, and start it again with the same Dir",
		holder, disproof, natsimpl.DescribeMismatch(), natsimpl.AdviseOnVersion())
}

// reviewVoteGuard runs the proof for a server that has started without it.
func (i *Instance) reviewVoteGuard(ctx context.Context) {
	if i.Spec.ProveVoteGuard == nil || !i.isVoter() {
		return
	}
	if disproof := i.proveVoteGuard(ctx); disproof != nil && ctx.Err() == nil {
		i.warnOfMissingGuard(disproof)
	}
}

func (i *Instance) warnOfMissingGuard(disproof error) {
	i.Spec.Loud.Warn("the vote guard does not work with this nats-server, so a cluster with data cannot add, replace or heal a server",
		"why", disproof, "version", natsimpl.DescribeMismatch(), "fix", natsimpl.AdviseOnVersion(), risk.Attr())
}

// proveVoteGuard repeats the proof until it has a verdict or ctx is done.
func (i *Instance) proveVoteGuard(ctx context.Context) error {
	natsimpl.MarkStarted()
	waiter := failure.NewWaiter(i.Spec.Loud, "the test of the vote guard has timed out, and is repeated")
	explain := func() string { return "the vote guard is still being tested: " + natsimpl.DescribeMismatch() }
	for {
		attempt, cancel := context.WithTimeout(ctx, proofTimeout)
		err := i.Spec.ProveVoteGuard(attempt, filepath.Join(i.Dir.Path, proofDir))
		cancel()
		if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}

		if err := waiter.Pause(ctx, newcomerPollInterval, explain); err != nil {
			return err
		}
	}
}

// findServerWithData returns the name of a server that may have streams, or "" once all servers have answered without any. It
// asks through a scout, which cannot vote, and which gives the same answer to other new servers.
func (i *Instance) findServerWithData(ctx context.Context) (name string, err error) {
	if i.Dir.HasStreams() {
		return i.Spec.Options.ServerName, nil
	}

	scout, err := Launch(ctx, i.Spec.Scout(newcomerRole, nil), i.Dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, scout.Stop()) }()
	sys, err := scout.ConnectSystem(ctx)
	if err != nil {
		return "", ExplainConnectError(ctx, err)
	}
	defer sys.Close()

	waiter := failure.NewWaiter(i.Spec.Loud, failure.ErrNotReady.Error())
	for {
		connected := scout.CountServers()
		servers := max(i.Spec.Servers, connected)
		empty := map[string]bool{}
		for _, r := range monitor.Collect[server.JSInfo](ctx, sys, monitor.Ping("JSZ"), server.JSzOptions{Streams: true}, connected) {
			if hasStreams(r) {
				return r.Server.Name, nil
			}
			// A server without JetStream does not report its streams, for example while it stops or checks its files.
			if !r.Data.Disabled || r.Server.Metadata[wire.MetadataGrowthRole] == newcomerRole {
				empty[r.Server.Name] = true
			}
		}
		if len(empty) >= servers {
			return "", nil
		}

		err := waiter.Pause(ctx, newcomerPollInterval, func() string {
			return fmt.Sprintf("without the vote guard, this server joins only a new cluster, and %d of %d servers are known to be empty "+
				"(%s): start them all, or %s", len(empty), servers, natsimpl.DescribeMismatch(), natsimpl.AdviseOnVersion())
		})
		if err != nil {
			return "", err
		}
	}
}

func hasStreams(r monitor.Report[server.JSInfo]) bool {
	for name := range monitor.IndexStreams(&r.Data) {
		if !wire.IsProbeStream(name) {
			return true
		}
	}
	return false
}

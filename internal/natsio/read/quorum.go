package read

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// A leader that is cut off from its peers keeps answering for 10 to 20 s, long after they have elected a successor, and
// a replica without a leader describes its stream indefinitely. An answer is therefore confirmed with a leader lease, as
// in Raft's lease reads: the leader reports when it last heard from each follower, and a follower does not campaign
// within the election timeout after that. This needs no write, so it also works on a full stream, on a foreign one, and
// for a NATS user that may only read.

// ErrNoQuorum means that an answer cannot be confirmed, because the server that gave it has no contact with a majority
// of the replicas. It is transient.
var ErrNoQuorum = errors.New("NATS has no quorum: a majority of its servers is down or cannot be reached")

const (
	// defaultElectionTimeout is the shortest time for which a follower of a stock nats-server waits for its leader. An
	// idle leader hears from its followers at least twice in that time.
	defaultElectionTimeout = 4 * time.Second
	leasePollInterval      = 50 * time.Millisecond
)

// QuorumAge returns how long ago the leader that has described a Raft group last had contact with a majority of it. It
// returns false if it never had, or if the description does not come from the leader.
func QuorumAge(group *jetstream.ClusterInfo) (age time.Duration, ok bool) {
	if group == nil {
		return 0, true
	}
	if group.Leader == "" {
		return 0, false
	}
	var ages []time.Duration
	followers := 0
	for _, peer := range group.Replicas {
		if peer.Name == group.Leader { // A server lists all members but itself.
			return 0, false
		}
		if peer.Pending { // It is being added, and has no vote yet.
			continue
		}
		followers++
		if peer.Active > 0 || peer.Current { // The age is also 0 for a follower that has never answered.
			ages = append(ages, peer.Active)
		}
	}
	needed := (followers + 1) / 2
	if needed == 0 {
		return 0, true
	}
	if len(ages) < needed {
		return 0, false
	}
	slices.Sort(ages)
	return ages[needed-1], true
}

// awaitLease calls describe until a leader with a lease has answered, for up to RequestTimeout. It returns when the
// lease ends.
func awaitLease(ctx context.Context, nc *nats.Conn, describe func() (*jetstream.ClusterInfo, error)) (time.Time, error) {
	for start := time.Now(); ; {
		asked := time.Now()
		group, err := describe()
		if err != nil {
			return time.Time{}, err
		}
		if left := leaseLeft(ctx, nc, group); left > 0 {
			natsio.RecordReply(ctx)
			return asked.Add(left), nil
		}
		evadeFrozenServer(nc)
		if time.Since(start) >= natsio.RequestTimeout || !natsio.Sleep(ctx, leasePollInterval) {
			return time.Time{}, giveUp(ctx, ErrNoQuorum)
		}
	}
}

// giveUp returns the error of a wait that was canceled, or that has timed out for a reason.
func giveUp(ctx context.Context, reason error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	return fmt.Errorf("%w (%w)", reason, context.DeadlineExceeded)
}

// leaseLeft returns how much longer the server that has described a Raft group was certain to remain its leader.
func leaseLeft(ctx context.Context, nc *nats.Conn, group *jetstream.ClusterInfo) time.Duration {
	age, ok := QuorumAge(group)
	if !ok {
		return 0
	}
	timeout := defaultElectionTimeout
	if group != nil && len(group.Replicas) > 0 {
		timeout = ElectionTimeout(ctx, nc)
	}
	// The rest of the timeout allows for the time that the replies of the followers have taken.
	return timeout*3/4 - age
}

// ElectionTimeout returns the election timeout of the servers of nc. An embedded server with fast failover announces
// its own.
func ElectionTimeout(ctx context.Context, nc *nats.Conn) time.Duration {
	known, server := &natsio.StateOf[connection](nc).electionTimeout, nc.ConnectedServerId()
	if timeout, ok := known.Load(server); ok {
		return timeout.(time.Duration)
	}
	user, _ := access.ReadPermissions(ctx, nc) // A server that does not answer announces nothing.
	timeout, err := time.ParseDuration(user.ServerMetadata[wire.MetadataElectionTimeout])
	if err != nil || timeout <= 0 {
		timeout = defaultElectionTimeout
	}
	if ctx.Err() == nil {
		known.Clear()
		known.Store(server, timeout)
	}
	return timeout
}

// holdsLease reports whether the leader that the connection reaches is known to have every acknowledged write.
func (r reader) holdsLease() bool {
	if isSingleServer(r.nc) {
		return true
	}
	o := r.facts()
	return time.Now().Before(o.leaseUntil) && o.leaseServer == r.nc.ConnectedServerId()
}

// renewLease returns nil if the leader that the connection reaches has held a lease at some point during the call.
func (r reader) renewLease(ctx context.Context) error {
	if r.holdsLease() {
		return nil
	}
	_, err := r.renewals.Do(ctx, struct{}{}, func() (none struct{}, err error) {
		if !r.holdsLease() {
			_, err = r.readInfo(ctx)
		}
		return none, err
	})
	return err
}

// ConfirmLeader fails unless the leader of a stream has every write that was acknowledged before the call. A message that
// [Get] returns afterwards had not been replaced by then.
func ConfirmLeader(ctx context.Context, nc *nats.Conn, stream string) error {
	return readerOf(nc, stream).renewLease(ctx)
}

// ConfirmCluster fails if the server of nc is cut off from the quorum of a cluster. It confirms an answer about which
// streams exist. That comes from the leader of the JetStream cluster, whose lease only the system account can see, so the
// lease of the bucket that every cluster has stands in for it.
func ConfirmCluster(ctx context.Context, nc *nats.Conn, cluster wire.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if err := readerOf(nc, cluster.Stream(wire.Members)).renewLease(ctx); !natsio.IsPermanent(err) {
		return err
	}
	return nil // There is no such cluster, or this user cannot see it.
}

package peering

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// The identity of a cluster is in its directories and in no stream, so a backup does not carry it. The elected leader of the
// metadata chooses it once every voter has reported that it has none, and the others adopt it.

const (
	// A server without an identity asks for it with exponential backoff, because a plain nats-server never responds.
	minIdentityDelay = 20 * time.Millisecond
	maxIdentityDelay = 5 * time.Second
	// identityTimeout bounds one request, which a server that has just connected misses.
	identityTimeout = 500 * time.Millisecond
)

// identityReport is a server's response on wire.ClusterIdentity.
type identityReport struct {
	ClusterID string `json:"cluster_id,omitempty"`
	// IsChoosing is set before the server asks the others, so that of two leaders at least one sees the other.
	IsChoosing bool `json:"is_choosing,omitempty"`
}

// judgeIdentity returns the identity that the reports agree on, or whether the one server that is choosing may do so.
func judgeIdentity(reports []monitor.Report[identityReport], voters int) (id string, mayChoose bool) {
	var ids []string
	choosing := 0
	for _, r := range reports {
		if r.Data.ClusterID != "" && !slices.Contains(ids, r.Data.ClusterID) {
			ids = append(ids, r.Data.ClusterID)
		}
		if r.Data.IsChoosing {
			choosing++
		}
	}
	if len(ids) == 1 {
		return ids[0], false
	}
	return "", len(ids) == 0 && choosing == 1 && len(reports) >= voters
}

// ServeIdentity learns the identity of the cluster, and tells it to other servers until ctx is done.
func ServeIdentity(ctx context.Context, i *instance.Instance) {
	sys, err := i.ConnectSystem(ctx)
	if err != nil {
		return // The server is stopping.
	}
	defer sys.Close()
	var isChoosing atomic.Bool
	_, _ = sys.Subscribe(wire.ClusterIdentity, func(request *nats.Msg) { // It fails only if the server is stopping.
		report := identityReport{IsChoosing: isChoosing.Load()} // The flag is cleared after the identity is set.
		report.ClusterID = i.Gate.Identity().ClusterID
		response, _ := json.Marshal(map[string]identityReport{"data": report})
		_ = request.Respond(response) // The other server asks again.
	})
	began := time.Now()
	for i.Gate.Identity().ClusterID == "" {
		if !i.NATS.JetStreamIsCurrent() { // The backoff begins once the cluster has formed.
			began = time.Now()
		}
		backoff := natsio.DelayByAge(time.Since(began), 4, 0, maxIdentityDelay-minIdentityDelay)
		if !natsio.Sleep(ctx, minIdentityDelay+backoff) {
			return
		}
		isChoosing.Store(i.NATS.JetStreamIsLeader())
		learnIdentity(ctx, i, sys, isChoosing.Load())
		isChoosing.Store(false)
	}
	<-ctx.Done()
}

// learnIdentity must not wait until the server follows a leader. An empty server does that only after most servers have
// reported their terms, and it admits those that it does not dial only once it has an identity.
func learnIdentity(ctx context.Context, i *instance.Instance, sys *nats.Conn, isChoosing bool) {
	if !i.KnowsOfLeader() {
		return
	}

	meta := i.Metadata()
	ctx, cancel := context.WithTimeout(ctx, identityTimeout)
	defer cancel()
	routed := i.CountServers()
	id := i.Gate.Identity()
	var mayChoose bool
	id.ClusterID, mayChoose = judgeIdentity(monitor.Collect[identityReport](ctx, sys, wire.ClusterIdentity, nil, routed),
		max(routed, meta.Size))
	if mayChoose && isChoosing {
		id.ClusterID = rand.Text()
	}
	if id.ClusterID != "" && i.Dir.WriteIdentity(id) == nil { // nats-server reports a disk that fails.
		i.Gate.SetClusterID(id.ClusterID)
	}
}

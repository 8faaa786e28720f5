package embedded

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/routegate"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// The identity of a cluster is in its directories and in no stream, so a backup does not carry it. The elected leader of the
// metadata chooses it once every voter has reported that it has none, and the others adopt it.

const (
	identityFile = "catga.identity"

	// A server without an identity asks for it with exponential backoff, because an earlier release never responds.
	minIdentityDelay = 20 * time.Millisecond
	maxIdentityDelay = 5 * time.Second
	// identityTimeout is how long the first Start in a directory waits for the identity.
	identityTimeout = time.Second
)

// readIdentity returns the identity in a directory. It is valid only as long as the store exists.
func readIdentity(dir string) (id routegate.Identity, ok bool) {
	if _, err := os.Stat(filepath.Join(dir, storeDir)); errors.Is(err, fs.ErrNotExist) {
		return id, false
	}
	err := durable.ReadJSON(filepath.Join(dir, identityFile), &id)
	return id, err == nil
}

// ensureIdentity returns the identity of a clustered directory. One that is missing or damaged is learned anew.
func (d *dataDir) ensureIdentity() (routegate.Identity, error) {
	if id, ok := readIdentity(d.path); ok {
		return id, nil
	}
	id := routegate.Identity{Server: d.marker.Server, Cluster: d.marker.Cluster, ServerID: rand.Text()}
	return id, d.writeIdentity(id)
}

func (d *dataDir) writeIdentity(id routegate.Identity) error {
	if err := durable.WriteJSON(filepath.Join(d.path, identityFile), id); err != nil {
		return unusableDirError(d.path, err)
	}
	return nil
}

// guardRoutes makes the server refuse the routes of other clusters.
func (i *instance) guardRoutes(ctx context.Context, o *server.Options) {
	c := i.set.Cluster
	cfg := routegate.Config{Identity: i.identity, User: routeUser, Secret: c.Secret, TLS: c.TLS, OnRefusal: i.log.reportRefusal}
	for _, peer := range c.Peers {
		cfg.Hosts = append(cfg.Hosts, hostOf(peer))
	}
	i.gate = routegate.New(ctx, cfg)
	i.log.onNotice = i.gate.HandleNotice
	o.CustomRouterAuthentication = i.gate
}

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

// serveIdentity learns the identity of the cluster, and tells it to other servers until ctx is done.
func (i *instance) serveIdentity(ctx context.Context) {
	sys, err := i.connectSystem(ctx)
	if err != nil {
		return // The server is stopping.
	}
	defer sys.Close()
	var isChoosing atomic.Bool
	_, _ = sys.Subscribe(wire.ClusterIdentity, func(request *nats.Msg) { // It fails only if the server is stopping.
		report := identityReport{IsChoosing: isChoosing.Load()} // The flag is cleared after the identity is set.
		report.ClusterID = i.gate.Identity().ClusterID
		response, _ := json.Marshal(map[string]identityReport{"data": report})
		_ = request.Respond(response) // The other server asks again.
	})
	began := time.Now()
	for i.gate.Identity().ClusterID == "" {
		if !i.srv.JetStreamIsCurrent() { // The backoff begins once the cluster has formed.
			began = time.Now()
		}
		if !natsio.Sleep(ctx, min(minIdentityDelay+time.Since(began)/4, maxIdentityDelay)) {
			return
		}
		isChoosing.Store(i.srv.JetStreamIsLeader())
		i.learnIdentity(ctx, sys, isChoosing.Load())
		isChoosing.Store(false)
	}
	close(i.identified)
	<-ctx.Done()
}

func (i *instance) learnIdentity(ctx context.Context, sys *nats.Conn, isChoosing bool) {
	info, err := i.srv.Jsz(nil)
	if err != nil || info.Meta == nil || info.Meta.Leader == "" {
		return
	}
	// A server that has just connected misses a request.
	ctx, cancel := context.WithTimeout(ctx, identityTimeout/2)
	defer cancel()
	routed := i.srv.NumRemotes() + 1
	id := i.gate.Identity()
	var mayChoose bool
	id.ClusterID, mayChoose = judgeIdentity(monitor.Collect[identityReport](ctx, sys, wire.ClusterIdentity, nil, routed),
		max(routed, info.Meta.Size))
	if mayChoose && isChoosing {
		id.ClusterID = rand.Text()
	}
	if id.ClusterID != "" && i.dir.writeIdentity(id) == nil { // nats-server reports a disk that fails.
		i.gate.SetClusterID(id.ClusterID)
	}
}

// awaitIdentity gives a new server the time to store the identity before it stores data.
func (i *instance) awaitIdentity(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, identityTimeout)
	defer cancel()
	select {
	case <-i.identified:
	case <-ctx.Done():
	}
}

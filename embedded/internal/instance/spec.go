package instance

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natsio/resolve"
	"github.com/catga/catga-go/internal/wire"
)

// headerAllowance lets a restore accept a message of the maximum size to which the server has added headers.
const headerAllowance = 64 << 10

// Spec describes a server. Its methods return modified copies.
type Spec struct {
	// Options lack the store directory, the routes and the internal users, which Launch adds to a copy. It also replaces a
	// JetStreamMaxStore of 0 with the default.
	Options *server.Options

	Peers            []string // as configured; empty for a standalone server
	Servers          int      // the initial size of the cluster
	OperatorPassword string
	OldToken         string // is accepted beside Options.Authorization

	Names *resolve.Resolver // resolves Peers; all copies of the Spec share it

	Log  *slog.Logger
	Loud *slog.Logger // for warnings that must not be discarded

	// IsScout makes the server announce JetStream without running it. If it announced none, peers without a leader would
	// shrink the cluster, and its quorum, to the servers that do.
	IsScout bool
	// ProveVoteGuard tests the vote guard in a scratch directory. It is nil for a verified version of nats-server.
	ProveVoteGuard func(ctx context.Context, dir string) error
	// BeforeStop, unless it is nil, is called before the shutdown. Its result is called afterwards, while the directory is
	// still locked.
	BeforeStop func(*Instance) (afterStop func())
}

// IsClustered reports whether the server has peers.
func (s Spec) IsClustered() bool { return len(s.Peers) > 0 }

func (s Spec) clone() Spec {
	s.Options = s.Options.Clone()
	metadata := map[string]string{}
	maps.Copy(metadata, s.Options.Metadata)
	s.Options.Metadata = metadata
	return s
}

// Named gives the server its name, also in the log.
func (s Spec) Named(name string) Spec {
	s = s.clone()
	s.Options.ServerName = name
	s.Log, s.Loud = s.Log.With("server", name), s.Loud.With("server", name)
	return s
}

// Closed returns a server that no other process can use as a client, and that announces a role to its peers. Routes need a
// client listener, so it has one on the loopback interface.
func (s Spec) Closed(role string) Spec {
	s = s.clone()
	o := s.Options
	o.Metadata[wire.MetadataGrowthRole] = role
	o.Host, o.Port, o.Cluster.NoAdvertise = "127.0.0.1", server.RANDOM_PORT, true
	s.OldToken = ""
	o.Authorization, o.Users, o.Nkeys, o.TLSConfig = rand.Text(), nil, nil, nil
	o.HTTPHost, o.HTTPPort = "", 0 // A probe must not find the server healthy yet.
	o.MaxPayload = min(max(o.MaxPayload, server.MAX_PAYLOAD_SIZE)+headerAllowance, server.MAX_PENDING_SIZE)
	return s
}

// Scout returns a closed server that can neither vote nor lead, and that announces which of its copies are intact.
func (s Spec) Scout(role string, intact []string) Spec {
	s = s.Closed(role)
	s.IsScout = true
	s.Options.Metadata[wire.MetadataIntactCopies] = strings.Join(intact, " ")
	return s
}

// Standalone returns a server without peers and without a client listener.
func (s Spec) Standalone() Spec {
	s = s.clone()
	s.Peers, s.Options.Cluster, s.Options.DontListen = nil, server.ClusterOpts{}, true
	return s
}

// Unsynced returns a server whose caller syncs its files afterwards.
func (s Spec) Unsynced() Spec {
	s = s.clone()
	s.Options.SyncAlways, s.Options.SyncInterval = false, time.Hour
	return s
}

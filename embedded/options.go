package embedded

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/process"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// During Close, the server is in lame duck mode: it tells its clients to move to another server, and disconnects
	// them between lameDuckGrace and lameDuck.
	lameDuck      = 200 * time.Millisecond
	lameDuckGrace = 20 * time.Millisecond

	// These values detect a vanished client after 20 to 30 s. The defaults of nats-server take 4 to 6 minutes.
	pingInterval = 10 * time.Second
	maxPings     = 2
)

// serverOptions translates the settings into options for nats-server, except for the cluster and the users.
func (s settings) serverOptions(name, store string) *server.Options {
	o := &server.Options{
		ServerName:             name,
		NoSigs:                 true, // Otherwise nats-server exits the process on SIGINT.
		DontListen:             !s.listen,
		JetStream:              true,
		DisableJetStreamBanner: true,
		StoreDir:               store,
		JetStreamMaxMemory:     s.MaxMemory,
		MaxPayload:             int32(s.MaxPayload), //nolint:gosec // validated to be at most 64 MiB
		PingInterval:           pingInterval,
		MaxPingsOut:            maxPings,
		LameDuckDuration:       lameDuck,
		LameDuckGracePeriod:    lameDuckGrace,
		TLSConfig:              s.TLS,
		TLSTimeout:             2, // seconds; 0 would mean no TLS
		Authorization:          s.Token,
		JetStreamKey:           s.EncryptionKey,
		Metadata:               map[string]string{},
		JetStreamOldKey:        s.OldEncryptionKey,
	}
	if s.Monitor != "" {
		o.HTTPHost, o.HTTPPort = s.monitorHost, s.monitorPort
		if s.monitorPort == 0 {
			o.HTTPPort = server.RANDOM_PORT
		}
	}
	switch {
	case s.Dir == "":
		o.JetStreamMaxStore = 1 // Zero would mean the free space on the disk.
	case s.MaxStore > 0:
		o.JetStreamMaxStore = s.MaxStore
	default:
		o.JetStreamMaxStore = s.defaultMaxStore()
	}
	if s.SyncEvery > 0 {
		o.SyncInterval = s.SyncEvery
	} else {
		o.SyncAlways = true
	}
	if s.listen {
		o.Host, o.Port = s.host, s.port
		if s.port == 0 {
			o.Port = server.RANDOM_PORT
		}
	}
	return o
}

// addMetadata adds what the server announces to its peers and clients.
func (i *instance) addMetadata(metadata map[string]string) {
	metadata[wire.MetadataListsClosed] = "true"
	if i.set.role != roleMember {
		metadata[wire.MetadataGrowthRole] = string(i.set.role)
	}
	if timeout := process.ElectionTimeout(); timeout > 0 { // Readers derive the lease of a stream's leader from it.
		metadata[wire.MetadataElectionTimeout] = timeout.String()
	}
	if !i.set.Cluster.isEnabled() || i.dir == nil {
		return
	}
	metadata[wire.MetadataSyncs] = "true"
	if i.set.RestoreFrom != "" {
		metadata[wire.MetadataRestoreFrom] = "true"
	}
	if i.dir.isRestored() {
		metadata[wire.MetadataRestored] = "true"
	}
}

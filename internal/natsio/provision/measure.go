package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// Only the system account can read the storage limit of a server. Other clients learn it from requests for a stream that
// cannot be created, because the refusal tells whether storage is one of the reasons:
//
//   - A standalone server checks its storage before it validates the configuration.
//   - A cluster names every reason for which it has found too few servers. A request for one replica more than there are
//     servers always fails, and mentions storage if one of them lacks it.
//
// The second answer is useful only if every server gets a replica. Otherwise NATS places streams around a full server.

// serverCountWait is how long the servers of a cluster get to answer a ping.
const serverCountWait = 100 * time.Millisecond

// errUnmeasurable means that the answer to a probe says nothing about the storage of the servers.
var errUnmeasurable = errors.New("the free storage cannot be measured")

// measurement is what is known about the free storage of the servers. The zero value means nothing.
type measurement struct {
	isAmple  bool // They have all that the cluster wants, or all that its account allows.
	isScarce bool
	free     int64 // It is set if isScarce is.
}

// describeInvalidProbe returns a probe that a standalone server refuses in any case.
func describeInvalidProbe(name string, storage jetstream.StorageType) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: name, Storage: storage, Replicas: 1, MaxAge: -1}
}

// measureServers returns what can be known about the free storage of the servers. enough is the most that matters.
func (a *provisioner) measureServers(
	ctx context.Context, missing []jetstream.StreamConfig, q quota, enough int64,
) (measurement, error) {
	if !a.mayProbe(ctx, missing) {
		return measurement{}, nil
	}

	probe := describeInvalidProbe(a.Cluster.StorageProbe(), q.storage)
	if a.Replicas > 1 {
		probe.Replicas = a.Replicas + 1
		probe.MaxAge = 0
	}
	if q.isLimited { // The account's limit is checked first, and would hide that of the servers.
		enough = min(enough, q.free*int64(q.copies)/int64(probe.Replicas))
	}

	free, err := a.bisectStorage(ctx, probe, enough)
	switch {
	case errors.Is(err, errUnmeasurable):
		return measurement{}, nil
	case err != nil:
		return measurement{}, err
	case free >= enough:
		return measurement{isAmple: true}, nil
	}
	return measurement{isScarce: true, free: free}, nil
}

// bisectStorage returns the largest size, up to enough, that the servers have for a probe. It tries enough first.
func (a *provisioner) bisectStorage(ctx context.Context, probe jetstream.StreamConfig, enough int64) (int64, error) {
	// If a server has missed the ping, NATS creates the probe. A large one would take the storage from other streams, even
	// for a second after its deletion.
	if probe.Replicas > 1 {
		probe.MaxBytes = minStreamBytes
		if _, err := a.sendProbe(ctx, probe); err != nil {
			return 0, err
		}
	}

	fits, lacks := int64(0), enough+1
	for probe.MaxBytes = enough; lacks-fits > minStreamBytes; probe.MaxBytes = fits + (lacks-fits)/2 {
		hasSpace, err := a.sendProbe(ctx, probe)
		switch {
		case err != nil:
			return 0, err
		case hasSpace:
			fits = probe.MaxBytes
		default:
			lacks = probe.MaxBytes
		}
	}
	return fits, nil
}

// mayProbe reports whether a probe is permitted, and is likely to reveal the storage for the missing streams.
func (a *provisioner) mayProbe(ctx context.Context, missing []jetstream.StreamConfig) bool {
	hasPlacement := slices.ContainsFunc(missing, func(c jetstream.StreamConfig) bool { return c.Placement != nil })
	isForbidden := slices.ContainsFunc(access.StorageProbe(a.Cluster), func(subject string) bool {
		return !access.MayPublish(ctx, a.nc, subject)
	})
	if hasPlacement || isForbidden || a.Replicas >= maxReplicas {
		return false
	}
	return a.hasPendingProbe || !hasMoreServers(ctx, a.nc, a.Replicas)
}

// hasMoreServers reports whether NATS may have more than n servers.
func hasMoreServers(ctx context.Context, nc *nats.Conn, n int) bool {
	if server, _ := ConnectedServer(nc); !server.Clustered {
		return false
	}
	if !access.MayPublish(ctx, nc, wire.PingServersSubject) {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, serverCountWait)
	defer cancel()
	replies := 0
	ping := &nats.Msg{Subject: wire.PingServersSubject, Data: []byte(wire.PingServersRequest)}
	_ = natsio.CollectReplies(ctx, nc, ping, func(*nats.Msg) bool { // An error looks like silence.
		replies++
		return replies <= n
	})
	return replies > n
}

// sendProbe reports whether the servers have the storage for a probe.
func (a *provisioner) sendProbe(ctx context.Context, probe jetstream.StreamConfig) (hasSpace bool, err error) {
	err = a.sendRequest(ctx, "$JS.API.STREAM.CREATE."+probe.Name, func(ctx context.Context) error {
		_, err := placeProbe(ctx, a.js, probe)
		return err
	})

	a.hasPendingProbe = isTransient(err) && natsio.Code(err) != codeNoPeers

	expected := codeNoPeers
	if probe.Replicas == 1 {
		expected = codeInvalidConfig
	}
	switch {
	case cannotReserve(err) && (probe.Replicas == 1 || natsio.Code(err) == codeNoPeers):
		return false, nil
	case natsio.Code(err) == expected:
		return true, nil
	case a.hasPendingProbe:
		return false, err
	}
	return false, errUnmeasurable
}

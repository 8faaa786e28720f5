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

// supply returns the storage of the servers, or false if nothing suggests that it is scarce.
func (m measurement) supply(found survey) (s supply, isScarce bool) {
	switch {
	case m.isScarce:
		s = newSupply(m.free, found.reserved, found.recorded, found.hasNeighbors)
	case !m.isAmple && found.recorded > 0:
		s = supply{free: found.recorded, budget: found.recorded}
	default:
		return s, false
	}
	s.isServer = true
	return s, true
}

// measureServers finds out whether the servers have enough bytes free, which takes one request. If not, it finds the free
// storage by bisection.
func (a *provisioner) measureServers(
	ctx context.Context, missing []jetstream.StreamConfig, q quota, enough int64,
) (measurement, error) {
	probe, ok := a.chooseProbe(ctx, missing)
	if !ok {
		return measurement{}, nil
	}
	probe.Storage = q.storage
	if q.isLimited { // The account's limit is checked first, and would hide that of the servers.
		enough = min(enough, q.free*int64(q.copies)/int64(probe.Replicas))
	}

	fits, lacks := int64(0), enough+1
	for probe.MaxBytes = enough; lacks-fits > minStreamBytes; probe.MaxBytes = fits + (lacks-fits)/2 {
		hasSpace, err := a.sendProbe(ctx, probe)
		switch {
		case errors.Is(err, errUnmeasurable):
			return measurement{}, nil
		case err != nil:
			return measurement{}, err
		case hasSpace:
			fits = probe.MaxBytes
		default:
			lacks = probe.MaxBytes
		}
	}

	if lacks > enough {
		return measurement{isAmple: true}, nil
	}
	return measurement{isScarce: true, free: fits}, nil
}

// chooseProbe returns a stream that the servers will refuse, or false if there is none that would reveal their storage.
func (a *provisioner) chooseProbe(ctx context.Context, missing []jetstream.StreamConfig) (jetstream.StreamConfig, bool) {
	probe := jetstream.StreamConfig{Name: a.Cluster.StorageProbe(), Replicas: 1}
	hasPlacement := slices.ContainsFunc(missing, func(c jetstream.StreamConfig) bool { return c.Placement != nil })
	isForbidden := slices.ContainsFunc(access.StorageProbe(a.Cluster), func(subject string) bool {
		return !access.MayPublish(ctx, a.nc, subject)
	})
	if hasPlacement || isForbidden || a.Replicas >= maxReplicas || hasMoreServers(ctx, a.nc, a.Replicas) {
		return probe, false
	}

	if a.Replicas == 1 {
		probe.MaxAge = -1
	} else {
		probe.Replicas = a.Replicas + 1
	}
	return probe, true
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
	_ = natsio.CollectReplies(ctx, nc, ping, func(*nats.Msg) bool { // If a server is missed, sendProbe notices it.
		replies++
		return replies <= n
	})
	return replies > n
}

// sendProbe reports whether the servers have the storage for a probe.
func (a *provisioner) sendProbe(ctx context.Context, probe jetstream.StreamConfig) (hasSpace bool, err error) {
	err = a.sendRequest(ctx, "$JS.API.STREAM.CREATE."+probe.Name, func(ctx context.Context) error {
		return placeProbe(ctx, a.js, probe)
	})

	expected := codeNoPeers
	if probe.Replicas == 1 {
		expected = codeInvalidConfig
	}
	switch {
	case cannotReserve(err) && (probe.Replicas == 1 || natsio.Code(err) == codeNoPeers):
		return false, nil
	case natsio.Code(err) == expected:
		return true, nil
	case isTransient(err):
		return false, err
	}
	return false, errUnmeasurable
}

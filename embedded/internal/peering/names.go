// Package peering holds what a clustered server does about the other servers besides Raft: it agrees with them on the identity
// of the cluster, remembers their names, syncs its store on their request, and explains why they are not connected. It
// also fits the replicas of streams to the number of servers, and finds the servers for a process that runs none.
package peering

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natsio"
)

// A cluster that has lost its quorum recovers when empty servers take the names of the lost ones. nats-server stores only
// hashes of those names, which can be random, so each server keeps them in a file.

const recordInterval = time.Second

// RecordNames keeps the names in the directory current until ctx is done.
func RecordNames(ctx context.Context, i *instance.Instance) {
	stored := i.Dir.ReadPeers()
	for isRunning := true; isRunning; {
		isRunning = natsio.Sleep(ctx, recordInterval)
		current := nameVoters(i, stored)
		if len(current) > 0 && !maps.Equal(current, stored) && i.Dir.WritePeers(current) == nil {
			stored = current
		}
	}
}

// nameVoters returns the other voting servers by their Raft IDs. The name of one that was never seen is empty.
func nameVoters(i *instance.Instance, known map[string]string) map[string]string {
	names := map[string]string{}
	status := i.NATS.Raftz(&server.RaftzOptions{GroupFilter: natsimpl.MetaGroup})
	if status == nil {
		return nil
	}
	for id, peer := range (*status)[server.DEFAULT_SYSTEM_ACCOUNT][natsimpl.MetaGroup].Peers {
		names[id] = cmp.Or(peer.Name, known[id])
	}
	return names
}

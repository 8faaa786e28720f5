package embedded

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/internal/natsio"
)

// A cluster that has lost its quorum recovers when empty servers take the names of the lost ones. nats-server stores only
// hashes of those names, which can be random, so each server keeps them in a file.

const (
	peersFile = "catga.peers" // the names of the other voting servers, by their Raft IDs
	metaGroup = "_meta_"
)

// recordPeers keeps the peersFile current until ctx is done.
func (i *instance) recordPeers(ctx context.Context) {
	stored := i.dir.readPeers()
	for isRunning := true; isRunning; {
		isRunning = natsio.Sleep(ctx, diskTick)
		current := i.nameVoters(stored)
		if len(current) > 0 && !maps.Equal(current, stored) && durable.WriteJSON(filepath.Join(i.dir.path, peersFile), current) == nil {
			stored = current
		}
	}
}

// readPeers returns nil if the file is missing or damaged. The names are learned anew.
func (d *dataDir) readPeers() (names map[string]string) {
	_ = durable.ReadJSON(filepath.Join(d.path, peersFile), &names)
	return names
}

// nameVoters returns the other voting servers by their Raft IDs. The name of one that was never seen is empty.
func (i *instance) nameVoters(known map[string]string) map[string]string {
	names := map[string]string{}
	status := i.srv.Raftz(&server.RaftzOptions{GroupFilter: metaGroup})
	if status == nil {
		return nil
	}
	for id, peer := range (*status)[server.DEFAULT_SYSTEM_ACCOUNT][metaGroup].Peers {
		names[id] = cmp.Or(peer.Name, known[id])
	}
	return names
}

// describeLostQuorum returns the way out for a server with data that reaches no quorum, as a suffix for another message.
func (i *instance) describeLostQuorum(routed []string) string {
	voters := i.nameVoters(i.dir.readPeers())
	var missing []string
	for id, name := range voters {
		if !slices.Contains(routed, name) {
			missing = append(missing, cmp.Or(name, "the server with the ID "+id))
		}
	}
	hasQuorum := 2*len(missing) < len(voters)+1
	isElecting := hasQuorum && !i.hasDoubtLasted("an election", scoutElectionTimeout) // Empty servers do not count toward it.
	if i.startedEmpty || len(missing) == 0 || isElecting {
		return ""
	}
	slices.Sort(missing)
	return fmt.Sprintf("; the quorum is lost: if the disks of %s are gone, start a server with the same Name and an empty Dir for each",
		strings.Join(missing, " and "))
}

package peering

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/embedded/internal/instance"
)

// Diagnose explains why servers are not connected, as a suffix for another message. It returns "" if all are.
func Diagnose(i *instance.Instance) string {
	var routed []string
	if routes, err := i.NATS.Routez(nil); err == nil {
		for _, r := range routes.Routes {
			routed = append(routed, r.RemoteName)
		}
	}
	if i.CountServers() >= i.Spec.Servers {
		return ""
	}
	return ": " + dialPeers(i) + i.Log.DescribePeerError() + describeLostQuorum(i, routed)
}

func dialPeers(i *instance.Instance) string {
	var missing []string
	for _, p := range i.Spec.Peers {
		conn, err := net.DialTimeout("tcp", p, 300*time.Millisecond)
		if err != nil {
			if op, ok := errors.AsType[*net.OpError](err); ok {
				err = op.Err
			}
			missing = append(missing, fmt.Sprintf("%s (%v)", p, err))
			continue
		}
		_ = conn.Close()
	}
	if len(missing) > 0 {
		return fmt.Sprintf("waiting for the servers %s: start them, or correct Cluster.Peers", strings.Join(missing, ", "))
	}
	return fmt.Sprintf("all peers accept connections and %d of %d are in the cluster %.200q: "+
		"compare Cluster.Name, Secret and TLS on all servers", i.CountServers(), i.Spec.Servers, i.Spec.Options.Cluster.Name)
}

// describeLostQuorum returns the way out for a server with data that reaches no quorum.
func describeLostQuorum(i *instance.Instance, routed []string) string {
	if i.Spec.IsScout || !i.Dir.HasStreams() {
		return ""
	}
	var missing []string
	for id, name := range nameVoters(i, i.Dir.ReadPeers()) {
		if !slices.Contains(routed, name) {
			missing = append(missing, cmp.Or(name, "the server with the ID "+id))
		}
	}
	if len(missing) == 0 {
		return ""
	}
	slices.Sort(missing)
	return fmt.Sprintf("; the quorum is lost: if the disks of %s are gone, start a server with the same Name and an empty Dir for each",
		strings.Join(missing, " and "))
}

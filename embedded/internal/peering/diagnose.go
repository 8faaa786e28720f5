package peering

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
)

// contactTimeout bounds the greetings of a diagnosis, and the probes of a RouteCheck.
const contactTimeout = time.Second

// Diagnose explains why servers are not connected, as a suffix for another message. It returns "" if all are. It greets the
// peers even if ctx is done, because the error of a canceled start needs the explanation too.
func Diagnose(ctx context.Context, i *instance.Instance) string {
	if i.CountServers() >= i.Spec.Servers {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), contactTimeout)
	defer cancel()
	e := evidence{own: i.Gate.Identity(), contacts: i.Gate.ContactPeers(ctx), uptime: i.Uptime()}
	e.connected, e.servers = i.CountServers(), i.Spec.Servers
	if !i.Spec.IsScout && i.Dir.HasStreams() && i.Metadata().Leader == "" {
		e.voters, e.missingVoters = listMissingVoters(i)
	}
	return ": " + e.explain()
}

// listMissingVoters counts the voting servers, including this one, and names those that are not connected.
func listMissingVoters(i *instance.Instance) (voters int, missing []string) {
	routes, err := i.NATS.Routez(nil)
	if err != nil {
		return 0, nil
	}
	others := nameVoters(i, i.Dir.ReadPeers())
	for id, name := range others {
		if !slices.ContainsFunc(routes.Routes, func(r *server.RouteInfo) bool { return r.RemoteName == name }) {
			missing = append(missing, cmp.Or(name, "the server with the ID "+id))
		}
	}
	slices.Sort(missing)
	return len(others) + 1, missing
}

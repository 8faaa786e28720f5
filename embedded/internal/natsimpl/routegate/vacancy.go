package routegate

import (
	"context"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// vacancyQuestion, followed by a name, is the payload of a greeting that a server accepts if the cluster may need a server with
// that name. A server accepts any question that it does not know, so acceptance must be the answer that costs no voter.
//
// The name is followed by those of the servers that the caller has found running, each after a space. Without them, a server
// cannot tell a missing route from a missing voter.
const vacancyQuestion = "vacancy despite? "

// ProbeVacancy is like Probe, and reports whether a voter may be down or have the given name, according to the server. The
// servers in running do not count as down. The caller must have checked the secret, because a wrong one looks like a
// complete cluster.
func ProbeVacancy(ctx context.Context, cfg Config, addr, host, name string, running []string) bool {
	names := append([]string{name}, running...)
	_, verdict, _ := (&Gate{cfg: cfg}).shakeHands(ctx, addr, host, vacancyQuestion+strings.Join(names, " "))
	return verdict == accepted
}

func (g *Gate) isCompleteWithout(name string, running []string) bool {
	present := g.findReachedServers()
	for _, other := range running {
		present[other] = true
	}

	info, err := g.srv.Jsz(nil)
	if err != nil || info.Meta == nil || len(present) < info.Meta.Size {
		return false
	}
	return !slices.ContainsFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return name != "" && p.Name == name })
}

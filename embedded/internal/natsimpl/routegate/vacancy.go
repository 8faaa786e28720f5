package routegate

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// vacancyQuestion, followed by a name, is the payload of a greeting that a server accepts if the cluster may need a server with
// that name. An earlier release accepts any question, so acceptance must be the answer that costs no voter.
const vacancyQuestion = "vacancy for? "

// ProbeVacancy is like Probe, and reports whether a voter may be down or have the given name, according to the server. The caller
// must have checked the secret, because a wrong one looks like a complete cluster.
func ProbeVacancy(ctx context.Context, cfg Config, addr, host, name string) bool {
	_, verdict, _ := (&Gate{cfg: cfg}).shakeHands(ctx, addr, host, vacancyQuestion+name)
	return verdict == accepted
}

func (g *Gate) isCompleteWithout(name string) bool {
	info, err := g.srv.Jsz(nil)
	if err != nil || info.Meta == nil || g.srv.NumRemotes()+1 < info.Meta.Size {
		return false
	}
	return !slices.ContainsFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return name != "" && p.Name == name })
}

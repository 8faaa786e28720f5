package routegate

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// completeQuestion, followed by a name, is the payload of a greeting that a server refuses if the cluster may need a server with
// that name. An earlier release accepts it.
const completeQuestion = "complete without? "

// ProbeVacancy is like Probe, and reports whether the server says that a voter is down or has the given name. The caller must
// have checked the secret, because a wrong one has the same result.
func ProbeVacancy(ctx context.Context, cfg Config, addr, host, name string) bool {
	_, verdict, _ := (&Gate{cfg: cfg}).shakeHands(ctx, addr, host, completeQuestion+name)
	return verdict == refused
}

func (g *Gate) isCompleteWithout(name string) bool {
	info, err := g.srv.Jsz(nil)
	if err != nil || info.Meta == nil || g.srv.NumRemotes()+1 < info.Meta.Size {
		return false
	}
	return !slices.ContainsFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return name != "" && p.Name == name })
}

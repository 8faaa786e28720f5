package routegate

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestJudgeRoute(t *testing.T) {
	now := time.Unix(1000, 0)
	earlier := now.Add(-legacyDelay)
	member, newcomer := Identity{Server: "a", ClusterID: "prod"}, Identity{Server: "a"}
	prod, stage := &Identity{Server: "b", ClusterID: "prod"}, &Identity{Server: "b", ClusterID: "stage"}
	routed := []Identity{{Server: "c", ServerID: "1"}}
	for name, c := range map[string]struct {
		own  Identity
		peer peer
		want answer
	}{
		"same cluster":                      {member, peer{identity: prod}, accepted},
		"another cluster":                   {member, peer{identity: stage}, refused},
		"admitted before it had a cluster":  {member, peer{identity: stage, answer: accepted, isAdmitted: true}, refused},
		"replacement":                       {member, peer{identity: &Identity{Server: "b"}}, accepted},
		"greeting under way":                {member, peer{firstDialed: now}, unanswered},
		"plain server":                      {member, peer{firstDialed: earlier}, accepted},
		"plain server that was dialed":      {member, peer{firstDialed: now, answer: accepted}, accepted},
		"silent, but has refused this one":  {member, peer{firstDialed: earlier, answer: refused}, refused},
		"stranger dials a new server":       {newcomer, peer{identity: stage, firstDialed: earlier}, unanswered},
		"peer dials a new server":           {newcomer, peer{identity: prod, answer: accepted}, accepted},
		"restart before its routes are cut": {member, peer{identity: &Identity{Server: "c", ServerID: "1"}}, accepted},
		"same name, another directory":      {member, peer{identity: &Identity{Server: "c", ServerID: "2"}}, refused},
	} {
		if got := judgeRoute(c.own, c.peer, routed, now); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

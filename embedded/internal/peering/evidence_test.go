package peering

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/internal/natsimpl/routegate"
)

func TestExplainNamesOneCause(t *testing.T) {
	const replace = "an empty Dir"
	down := routegate.Contact{Addr: "b:1", Outcome: routegate.Unreachable, Err: errors.New("refused")}
	both := []string{"b", "c"}
	for name, c := range map[string]struct {
		third      routegate.Outcome
		missing    []string
		uptime     time.Duration
		want       string
		mayReplace bool
	}{
		"two are down":            {routegate.Unreachable, both, 0, "b:1 (refused), c:1: start them", true},
		"one is down":             {routegate.Accepted, both[:1], 0, "b:1 (refused): start them", false},
		"the other has no data":   {routegate.Accepted, both[:1], time.Minute, "only if the disks of b are gone", true},
		"the secret is wrong":     {routegate.WrongSecret, both, time.Minute, "c:1: two servers have different secrets", false},
		"the disk is outdated":    {routegate.WrongIdentity, both, time.Minute, "another cluster", false},
		"the cluster is misnamed": {routegate.WrongCluster, both, time.Minute, "Cluster.Name", false},
		"TLS differs":             {routegate.NoHandshake, both, time.Minute, "Cluster.TLS", false},
	} {
		got := evidence{
			own:      routegate.Identity{Server: "a", ClusterID: "id"},
			contacts: []routegate.Contact{{Addr: "a:1"}, down, {Addr: "c:1", Outcome: c.third}},
			voters:   3, missingVoters: c.missing, uptime: c.uptime,
		}.explain()
		if !strings.Contains(got, c.want) || strings.Contains(got, replace) != c.mayReplace {
			t.Errorf("%s: %s", name, got)
		}
	}
}

package instance

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestNeedsStoppingServers(t *testing.T) {
	group := server.RaftzGroup{QuorumNeeded: 2, Peers: map[string]server.RaftzGroupPeer{"a": {}, "b": {}}}
	for name, c := range map[string]struct {
		stays map[string]bool
		want  bool
	}{
		"a single stop":                  {map[string]bool{"a": true, "b": true}, false},
		"a peer is stopping":             {map[string]bool{"a": true, "b": false}, true},
		"all are stopping":               {map[string]bool{"a": false, "b": false}, true},
		"a peer is down":                 {map[string]bool{"a": true}, true},
		"the quorum is lost":             {nil, false},
		"servers outside the group stay": {map[string]bool{"a": true, "c": true, "d": true}, true},
	} {
		if got := needsStoppingServers(group, c.stays); got != c.want {
			t.Errorf("%s: needsStoppingServers() = %v, want %v", name, got, c.want)
		}
	}
}

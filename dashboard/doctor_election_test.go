package dashboard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

func newMembers(count int, kinds ...string) []cluster.Member {
	m := cluster.Member{Kinds: kinds}
	return slices.Repeat([]cluster.Member{m}, count)
}

func TestDoctorAdvisesAnElectionTimeout(t *testing.T) {
	type servers = map[string]time.Duration
	for _, c := range []struct {
		timeouts servers
		members  []cluster.Member
		want     string
	}{
		{nil, nil, ""},
		{servers{"a": time.Second, "b": time.Second}, nil, ""},
		{servers{"a": 4 * time.Second, "b": 4 * time.Second}, nil, "CATGA_ELECTION_TIMEOUT=1.5s"},
		{servers{"a": time.Second}, newMembers(20, "order"), ""},
		{servers{"a": time.Second}, newMembers(60), ""},
		{servers{"a": time.Second}, newMembers(60, "order"), "CATGA_ELECTION_TIMEOUT=1.5s"},
		{servers{"a": 2 * time.Second}, newMembers(60, "order"), ""},
		{servers{"a": 2 * time.Second}, newMembers(150, "order"), "CATGA_ELECTION_TIMEOUT=4s"},
		{servers{"a": 4 * time.Second}, newMembers(150, "order"), ""},
		{servers{"a": time.Second, "b": 4 * time.Second}, nil, "a has 1s and b has 4s"},
	} {
		var text string
		if hints := hintAtElectionTimeout(c.timeouts, countConsumingNodes(c.members)); hints != nil {
			text = hints[0].Found + hints[0].Why + hints[0].Fix
		}
		if !strings.Contains(text, c.want) || (text == "") != (c.want == "") {
			t.Errorf("%v with %d members: got %q, want %q", c.timeouts, len(c.members), text, c.want)
		}
	}
}

package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

func TestDoctorAdvisesFastFailoverOnceNoOldNodeRemains(t *testing.T) {
	type servers = map[string]time.Duration
	old := []cluster.Member{{ID: "without-a-level"}}
	for _, c := range []struct {
		timeouts servers
		members  []cluster.Member
		want     string
	}{
		{nil, nil, ""},
		{servers{"a": time.Second, "b": time.Second}, nil, ""},
		{servers{"a": 4 * time.Second, "b": 4 * time.Second}, old, ""},
		{servers{"a": 4 * time.Second, "b": 4 * time.Second}, nil, "CATGA_ELECTION_TIMEOUT=1s"},
		{servers{"a": time.Second, "b": 4 * time.Second}, nil, "a has 1s and b has 4s"},
		{servers{"a": time.Second, "b": 4 * time.Second}, old, "read old values"},
	} {
		var text string
		if hints := hintAtElectionTimeout(c.timeouts, hasOldReaders(c.members)); hints != nil {
			text = hints[0].Found + hints[0].Why + hints[0].Fix
		}
		if !strings.Contains(text, c.want) || (text == "") != (c.want == "") {
			t.Errorf("%v with %d old members: got %q, want %q", c.timeouts, len(c.members), text, c.want)
		}
	}
}

package dashboard

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/wire"
)

func TestFindingsAboutConsumers(t *testing.T) {
	for _, c := range []struct {
		live, departed, replicas, streamLimit, accountLimit int
		want                                                string
	}{
		{live: 10, departed: 789, replicas: 1},
		{live: 10, departed: 790, replicas: 1, want: "consumer_limit"},
		{live: 10, departed: 790, replicas: 1, accountLimit: 5000},
		{live: 10, departed: 1500, replicas: 1},
		{live: 80, replicas: 1, streamLimit: -1, accountLimit: 100, want: "consumer_limit"},
		{live: 80, replicas: 1, streamLimit: 100, accountLimit: 5000, want: "consumer_limit"},
		{live: 3, departed: 50, replicas: 3},
		{live: 3, departed: 51, replicas: 3, want: "departed_nodes"},
		{live: 60, departed: 60, replicas: 3},
	} {
		var info streamInfo
		info.Config.Replicas = c.replicas
		info.Config.MaxConsumers = c.streamLimit
		info.State.Consumers = c.live + c.departed
		e := &evidence{members: newMembers(c.live, "order"), streams: map[wire.Stream]streamInfo{wire.Mail: info, wire.Fanout: info}}
		e.outlook.consumerLimit = c.accountLimit

		var codes []string
		for _, f := range consumerFindings(&State{evidence: e}) {
			codes = append(codes, f.Code)
		}
		if got := strings.Join(codes, " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

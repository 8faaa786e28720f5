package overview

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/vitals"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// directTimeout is how long AskDirectly collects replies.
const directTimeout = 1500 * time.Millisecond

// AskDirectly returns the sorted IDs of the nodes that reply, and their symptoms. It needs neither JetStream nor a list of the
// members, so it cannot tell which nodes are missing.
func AskDirectly(ctx context.Context, nc *nats.Conn, cluster string) (nodes []string, s vitals.Symptoms) {
	ctx, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	replies, asked := map[string]reply{}, time.Now()
	request := &nats.Msg{Subject: wire.Cluster(cluster).Subject(wire.Call, wire.CallToAll+reportKind), Data: []byte("{}")}
	_ = natsio.CollectReplies(ctx, nc, request, func(m *nats.Msg) bool { // It always ends with the timeout.
		var r reply
		if json.Unmarshal(m.Data, &r) == nil && r.Node != "" {
			replies[r.Node] = r
		}
		return true
	})
	return slices.Sorted(maps.Keys(replies)), judgeVitals(replies, asked)
}

// judgeVitals skips the nodes of earlier releases.
func judgeVitals(replies map[string]reply, now time.Time) vitals.Symptoms {
	reports := map[string]vitals.Report{}
	for node, r := range replies {
		if r.Vitals != nil {
			reports[node] = *r.Vitals
		}
	}
	return vitals.Judge(reports, now)
}

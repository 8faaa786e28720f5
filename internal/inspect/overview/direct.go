package overview

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/catga/catga-go/internal/inspect/vitals"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// AskDirectly takes directTimeout, and asks the nodes that are discovered in the first half of it.
	directTimeout = 2 * time.Second
	maxAsked      = 100
)

// AskDirectly returns the sorted IDs of the nodes that reply, and their symptoms. It needs no JetStream, because it finds the
// nodes through the services API of NATS, and so it cannot tell which ones are missing.
func AskDirectly(ctx context.Context, nc *nats.Conn, cluster string) (nodes []string, s vitals.Symptoms) {
	ctx, cancel := context.WithTimeout(ctx, directTimeout)
	defer cancel()
	tokens := discoverNodes(ctx, nc, cluster)
	nodes = slices.Sorted(maps.Keys(tokens))
	var mu sync.Mutex
	var asking sync.WaitGroup
	answers, asked := map[string]Answer{}, clock.Of(nc).Now()
	for _, id := range nodes[:min(len(nodes), maxAsked)] {
		if tokens[id] == "" { // It is another service with the name of the cluster.
			continue
		}
		asking.Go(func() {
			var r Answer
			subject := wire.Cluster(cluster).Subject(wire.Call, wire.CallToNode+id+"."+tokens[id]+"."+reportKind)
			if m, err := nc.RequestWithContext(ctx, subject, []byte("{}")); err == nil && json.Unmarshal(m.Data, &r) == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[id] = r
			}
		})
	}
	asking.Wait()
	return nodes, judgeVitals(answers, asked)
}

// discoverNodes returns the incarnation token of each node that answers a ping, by ID.
func discoverNodes(ctx context.Context, nc *nats.Conn, cluster string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, directTimeout/2)
	defer cancel()
	tokens := map[string]string{}
	subject, err := micro.ControlSubject(micro.PingVerb, cluster, "")
	if err != nil || !access.Allows(ctx, nc, subject) {
		return tokens
	}
	_ = natsio.CollectReplies(ctx, nc, &nats.Msg{Subject: subject}, func(m *nats.Msg) bool { // It always ends with the timeout.
		var ping micro.Ping
		if json.Unmarshal(m.Data, &ping) == nil && wire.CheckNode(ping.ID) == nil {
			tokens[ping.ID] = ping.Metadata[wire.ServiceToken]
		}
		return true
	})
	_ = access.PublishDenied(nc, subject) // A denial is remembered, so that it is not repeated.
	return tokens
}

// judgeVitals skips the answers that have no vitals.
func judgeVitals(answers map[string]Answer, now time.Time) vitals.Symptoms {
	reports := map[string]vitals.Report{}
	for node, r := range answers {
		if r.Vitals != nil {
			reports[node] = *r.Vitals
		}
	}
	return vitals.Judge(reports, now)
}

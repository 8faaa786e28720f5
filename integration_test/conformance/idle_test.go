package conformance

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

// idleRequests is how many requests of each type one of eight idle nodes may send to the JetStream API per minute.
var idleRequests = map[string]float64{
	// Renewals of the lease, polls of the members, and audits of the locks.
	"STREAM.MSG.GET.KV_catga_test":       60,
	"STREAM.INFO.KV_catga_test":          22,
	"DIRECT.GET.KV_catga_test":           7,
	"STREAM.MSG.GET.KV_catga-beats_test": 7,
	"STREAM.INFO.KV_catga-beats_test":    7,
	"STREAM.MSG.GET.KV_catga-locks_test": 15,
	"STREAM.INFO.KV_catga-locks_test":    8,

	// The periodic check of the node, and the watchdogs of its consumers.
	"CONSUMER.INFO.catga_test_FANOUT": 4,
	"CONSUMER.INFO.catga_test_LATER":  4,
	"CONSUMER.INFO.catga_test_MAIL":   4,
	"CONSUMER.INFO.catga_test_WORK":   4,
	"STREAM.INFO.catga_test_FANOUT":   7,
	"STREAM.INFO.catga_test_MAIL":     7,
	"STREAM.INFO.catga_test_WORK":     14,

	// Polls for pauses and timers, and this node's share of the duties of the cluster.
	"STREAM.MSG.GET.catga_test_LATER":  2,
	"STREAM.INFO.catga_test_LATER":     5,
	"DIRECT.GET.catga_test_WAITS":      2,
	"DIRECT.GET.catga_test_LANES":      1,
	"STREAM.MSG.GET.catga_test_KEYS":   13,
	"STREAM.INFO.catga_test_KEYS":      9,
	"CONSUMER.NAMES.catga_test_FANOUT": 1,
	"CONSUMER.NAMES.catga_test_MAIL":   1,
}

// The requests of idle nodes are the load from which the servers start after a stall.
func TestTroublesOfThreeServersBeginWithFewIdleRequests(t *testing.T) {
	natstest.Simulated(t)
	natstest.Bubble(t, func(t *testing.T) {
		const nodes, minutes = 8, 2
		s, servers := newEmptyClusterStage(t)
		s.config.Lease = 0
		c := &cell{stage: s}
		t.Cleanup(c.cleanUp)

		for i := range nodes {
			n := c.addNode(fmt.Sprint("n", i))
			cluster.Handle(n, func(context.Context, *cluster.Msg[task[idle]]) error { return nil })
			cluster.Lead(n, n.ID(), func(ctx context.Context, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			})
			s.must(n.Join(s.ctx))
		}
		pass(30 * time.Second)

		var mu sync.Mutex
		rates := map[string]float64{}
		servers.SetTrap(testbed.Trap{Match: func(p testbed.Publish) bool {
			mu.Lock()
			defer mu.Unlock()
			if request, ok := strings.CutPrefix(p.Subject, "$JS.API."); ok {
				rates[trimAfterStream(request)] += 1.0 / nodes / minutes
			}
			return false
		}})
		pass(minutes * time.Minute)
		servers.ClearTraps()

		total := 0.0
		for request, rate := range rates {
			total += rate
			if rate > idleRequests[request] {
				t.Errorf("%s: %.1f requests per node and minute, want at most %v", request, rate, idleRequests[request])
			}
		}
		t.Logf("%.2f requests per node and second", total/60)
		if total/60 >= 3 {
			t.Error("want fewer than 3")
		}
		if len(rates) != len(idleRequests) {
			t.Errorf("got %d types of requests, want %d: %v", len(rates), len(idleRequests), rates)
		}
	})
}

// trimAfterStream removes the consumer or the key from a subject. Only the name of a stream has an underscore.
func trimAfterStream(subject string) string {
	operation, rest, _ := strings.Cut(subject, "_")
	stream, _, _ := strings.Cut(rest, ".")
	return strings.TrimSuffix(operation+"_"+stream, "_")
}

package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
)

// Each trouble is one finding in words. Without trouble there is none.
func TestFindings(t *testing.T) {
	now := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	node := Node{State: "online", Service: "mail"}
	kind := Kind{Running: 16, Places: 16, Nodes: 1, PerS: 10, ArrivingPerS: 10}
	for name, c := range map[string]struct {
		change func(*State)
		want   string // code: title. detail
	}{
		"nothing": {func(*State) {}, ""},
		"NATS is away": {
			func(s *State) { s.StaleSince = now.Add(-time.Minute) },
			"nats_away: NATS is unreachable. n1 cannot reach NATS,",
		},
		"JetStream times out": {
			func(s *State) {
				s.StaleSince, s.outage = now, &capacity.Outage{Code: codeTimedOut, Title: "Slow", Fix: "catga doctor"}
			},
			"timed_out: Slow. nats_away: The data shown is stale. n1 is connected",
		},
		"a node crashed": {func(s *State) {
			s.Nodes["n2"] = Node{State: "offline", Reason: "crashed", Ended: now, NoticedMS: 548, Moved: map[string]int{"n1": 1}, Mail: 1}
		}, "node_lost: n2 crashed or was disconnected. Detected after 548 ms. 1 message failed over to n1. Its mailbox holds 1 message until it rejoins or is retired."},
		"messages wait for a node that crashed an hour ago": {func(s *State) {
			s.Nodes["n2"] = Node{State: "offline", Reason: "crashed", Ended: now.Add(-time.Hour), Mail: 5}
		}, "node_lost: n2 crashed or was disconnected. Its mailbox holds 5 messages until it rejoins or is retired."},
		"a node left": {func(s *State) { s.Nodes["n2"] = Node{State: "offline", Reason: "left", Ended: now} }, ""},
		"a node is silent": {
			func(s *State) { s.Nodes["n2"] = Node{State: "online", SilentMS: 1000} },
			"node_silent: n2 is not responding. Unless the other nodes can reach it, it will be declared dead after its lease, by default 12 seconds.",
		},
		"all nodes ended an hour ago": {
			func(s *State) { clear(s.Nodes); clear(s.Kinds) },
			"no_nodes: No node is up. Messages wait until a node joins.",
		},
		"more arrives than is done": {func(s *State) {
			s.Kinds["k"] = Kind{Running: 16, Places: 16, Nodes: 1, PerS: 10, ArrivingPerS: 15, Waiting: 1200, OldestMS: 60_000}
		}, "kind_behind: k is behind. Backlog of 1,200 messages; the oldest has waited for 60 s. All 16 handler slots on 1 node are busy: 15 messages arrive and 10 are handled per second. 1 more node would keep up."},
		"it catches up": {func(s *State) {
			s.Kinds["k"] = Kind{Running: 16, Places: 16, Nodes: 1, PerS: 20, ArrivingPerS: 10, Waiting: 600, OldestMS: 60_000}
		}, "kind_behind: k is behind. Backlog of 600 messages; the oldest has waited for 60 s. All 16 handler slots on 1 node are busy; at this rate the backlog drains in 60 s."},
		"no node handles it": {
			func(s *State) { s.Kinds["k"] = Kind{Waiting: 1, OldestMS: 3000} },
			"kind_stuck: No node handles k. 1 message has waited for 3.0 s. Start a node that handles this kind.",
		},
		"it is paused on one node and keeps up": {
			func(s *State) { s.Kinds["k"] = Kind{Nodes: 2, Paused: 1, PausedSince: now} },
			"kind_paused: k is paused on 1 of 2 nodes. The other nodes handle its messages until you resume it.",
		},
		"it is paused on a node with a name": {
			func(s *State) {
				s.Kinds["k"] = Kind{Nodes: 5, Paused: 2, PausedOn: []string{"n1", "n3"}, PausedSince: now}
			},
			"kind_paused: k is paused on n1 and n3. The other nodes handle its messages until you resume it.",
		},
		"it is paused": {
			func(s *State) { s.Kinds["k"] = Kind{Nodes: 2, Paused: 2, PausedSince: now} },
			"kind_paused: k is paused. No node starts new messages of this kind until you resume it.",
		},
		"it is paused on one node": {func(s *State) {
			s.Kinds["k"] = Kind{Running: 16, Places: 32, Nodes: 2, Paused: 1, PerS: 10, ArrivingPerS: 15, Waiting: 2, OldestMS: 60_000}
		}, "kind_behind: k is behind. Backlog of 2 messages; the oldest has waited for 60 s. It is paused on 1 of 2 nodes. All 16 handler slots on 1 node are busy"},
		"dead letters": {
			func(s *State) { k := kind; k.Dead, k.DeadNew, k.DeadLast = 5, 2, now; s.Kinds["k"] = k },
			"dead_new: 2 new dead letters. Could not be delivered or handled: 2 of k.",
		},
	} {
		s := &State{Time: now, SeenBy: "n1", Nodes: map[string]Node{"n1": node}, Kinds: map[string]Kind{"k": kind}}
		c.change(s)
		s.Complete(0)
		var got strings.Builder
		for _, f := range s.Findings {
			got.WriteString(f.Code + ": " + f.Title + ". " + f.Detail)
			if fix := suggestFix(f, nil); !strings.Contains(fix, "catga ") {
				t.Errorf("%s: no command mends it: %q", name, fix)
			}
		}
		if !strings.HasPrefix(got.String(), c.want) || c.want == "" && got.String() != "" {
			t.Errorf("%s:\n got %s\nwant %s", name, got.String(), c.want)
		}
	}
}

func TestKeyBehindABrokenRouteIsNotHot(t *testing.T) {
	s := &State{
		Time:  time.Now(),
		Nodes: map[string]Node{"n1": {State: "online"}, "n2": {State: "online"}},
		Kinds: map[string]Kind{"k": {Nodes: 2, Places: 32, Waiting: 9, OldestMS: 60_000}},
		evidence: newEvidence(cluster.Overview{
			Keys: []cluster.KeyOverview{{Kind: "k", Waiting: 10}}, Unreachable: map[string][]string{"n1": {"n2"}},
		}, nil),
	}
	s.Complete(0)
	if got := listEntries(s); got != "node_unreachable kind_behind<node_unreachable" || strings.Contains(s.Findings[1].Detail, "finer") {
		t.Errorf("got %s: %+v", got, s.Findings)
	}
}

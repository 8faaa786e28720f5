package patterns_test

import (
	"context"
	"errors"
	"log"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/state"
)

// assignEvenly keeps the shares of the nodes within one key of each other, until ctx is done. Run it on every node after
// Join. All nodes need the same keys, so use leadPlan if a deployment can change them.
func assignEvenly(ctx context.Context, node *cluster.Node, tasks *cluster.Tasks, spread string, keys []string) error {
	for range node.Watch(ctx) {
		if err := tasks.Assign(divideEvenly(node.View(), spread, keys)); err != nil {
			return err
		}
	}
	return nil
}

// divideEvenly is rendezvous hashing with bounded loads: a key goes to the first of its owners whose share is not full.
func divideEvenly(view cluster.View, spread string, keys []string) map[string]string {
	nodes := max(len(listReadyOwners(view, spread, "")), 1)
	share, spare := len(keys)/nodes, len(keys)%nodes

	plan, load := map[string]string{}, map[string]int{}
	for _, key := range slices.Sorted(slices.Values(keys)) {
		plan[key] = ""
		for _, m := range listReadyOwners(view, spread, key) {
			if load[m.ID] == share && spare > 0 {
				spare--
			} else if load[m.ID] >= share {
				continue
			}
			plan[key] = m.ID
			load[m.ID]++
			break
		}
	}
	return plan
}

// listReadyOwners returns the ready candidates for a key, best first, or all candidates if none is ready.
func listReadyOwners(view cluster.View, spread, key string) []cluster.Member {
	all := slices.Collect(view.Owners(spread, key))
	ready := slices.DeleteFunc(slices.Clone(all), func(m cluster.Member) bool { return m.Unready })
	if len(ready) == 0 {
		return all
	}
	return ready
}

// leadPlan elects one node to revise the plan of a spread whenever the members change. Call it before Join.
//
// It suits a policy that depends on history, or that changes with a deployment. The keys of a node that has left can start
// twice in a row: first by hash, and then by the revised plan.
func leadPlan(node *cluster.Node, spread string, revise func(cluster.View, map[string]string) map[string]string) {
	cluster.Lead(node, spread+".planner", func(ctx context.Context, _ cluster.Term) error {
		plans, err := state.Open[map[string]string](ctx, node, "plans")
		if err != nil {
			return err
		}

		for range node.Watch(ctx) {
			_, err := plans.Update(ctx, spread, func(plan *map[string]string) error {
				*plan = revise(node.View(), *plan)
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// followPlan applies the leader's plan until ctx is done. Run it on every node after Join.
func followPlan(ctx context.Context, node *cluster.Node, tasks *cluster.Tasks, spread string) error {
	plans, err := state.Open[map[string]string](ctx, node, "plans")
	if err != nil {
		return err
	}

	for change, err := range plans.Watch(ctx) {
		if err == nil && change.Key == spread {
			err = tasks.Assign(change.Value)
		}
		if err != nil {
			log.Println("keeping the previous plan:", err)
		}
	}
	return nil
}

// planByZone is a policy for leadPlan. A key stays on its node, or else goes to the least loaded node of its zone. zones maps
// each key to a value of the label "zone".
func planByZone(view cluster.View, spread string, zones, before map[string]string) map[string]string {
	plan, load := map[string]string{}, map[string]int{}
	for key := range zones {
		plan[key] = before[key]
		load[plan[key]]++
	}

	for key, zone := range zones {
		var ids []string
		for _, m := range listReadyOwners(view, spread, key) {
			if m.Metadata["zone"] == zone {
				ids = append(ids, m.ID)
			}
		}
		if len(ids) > 0 && !slices.Contains(ids, plan[key]) {
			plan[key] = slices.MinFunc(ids, func(a, b string) int { return load[a] - load[b] })
			load[plan[key]]++
		}
	}
	return plan
}

var shards = strings.Fields("eu-0 eu-1 eu-2 eu-3 eu-4 eu-5 us-0 us-1 us-2 us-3 us-4 us-5")

func serveShard(ctx context.Context, _ string, _ cluster.Term) error {
	<-ctx.Done()
	return nil
}

func wantShares(t *testing.T, c *clustertest.Cluster, want map[string]int) {
	t.Helper()
	time.Sleep(10 * time.Second) // Settle does not know about the goroutines of the recipes.
	c.Settle()
	got := map[string]int{}
	for _, id := range c.RunningTasks("shard") {
		got[id]++
	}
	if !maps.Equal(got, want) {
		t.Fatalf("got the shares %v, want %v", got, want)
	}
}

func TestEvenShares(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var unready atomic.Value
		for _, id := range []string{"a", "b", "c", "d"} {
			ready := func() error {
				if unready.Load() == id {
					return errors.New("the database is down")
				}
				return nil
			}
			var tasks *cluster.Tasks
			node := c.Join(cluster.Config{Node: id, Ready: ready}, func(n *cluster.Node) { tasks = cluster.Spread(n, "shard", serveShard) })
			go func() { _ = assignEvenly(t.Context(), node, tasks, "shard", shards) }()
		}

		wantShares(t, c, map[string]int{"a": 3, "b": 3, "c": 3, "d": 3})
		unready.Store("d")
		wantShares(t, c, map[string]int{"a": 4, "b": 4, "c": 4})
		c.Kill("c")
		c.Settle()
		wantShares(t, c, map[string]int{"a": 6, "b": 6})
	})
}

func TestLeaderPlansByZone(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		zones := map[string]string{}
		for _, key := range shards {
			zones[key] = key[:2]
		}
		start := func(id string) *cluster.Node {
			var tasks *cluster.Tasks
			node := c.Join(cluster.Config{Node: id, Metadata: map[string]string{"zone": id[:2]}}, func(n *cluster.Node) {
				tasks = cluster.Spread(n, "shard", serveShard)
				leadPlan(n, "shard", func(view cluster.View, before map[string]string) map[string]string {
					return planByZone(view, "shard", zones, before)
				})
			})
			go func() { _ = followPlan(t.Context(), node, tasks, "shard") }()
			return node
		}

		leader := start("eu-a")
		start("us-a")
		wantShares(t, c, map[string]int{"eu-a": 6, "us-a": 6})
		start("eu-b")
		start("eu-c")
		wantShares(t, c, map[string]int{"eu-a": 6, "us-a": 6})

		if err := leader.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantShares(t, c, map[string]int{"eu-b": 3, "eu-c": 3, "us-a": 6})
		for key, id := range c.RunningTasks("shard") {
			if id[:2] != zones[key] {
				t.Errorf("%s runs on %s, want a node in %s", key, id, zones[key])
			}
		}
	})
}

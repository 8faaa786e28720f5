package growth

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/catga/catga-go/cluster"
)

var clusterOperations = []operation{
	{
		name: "kinds_handle", size: 300, unit: "kinds", run: measureKinds,
		maxRatio: 22, // See measureSteadyKinds.
		note:     "3 nodes join, handle 20 messages per kind and leave",
	},
	{
		name: "kinds_steady", size: 300, unit: "kinds", run: measureSteadyKinds,
		note: "3 nodes handle 20 messages per kind, at most 5 a second for each",
	},
	{name: "kinds_overview", size: 300, unit: "kinds", note: "Overview of 3 nodes, 20 times", run: measureKindsOverview},
	{
		name: "nodes_form", size: 200 * 200, minSize: 4, unit: "node pairs", run: measureFormation,
		note: "a cluster forms; every node learns of every node, so the size is the square of the node count",
	},
	{
		name: "nodes_join", size: 200, unit: "nodes", run: measureJoin,
		maxRatio: 30, // Every node derives a new view of all members.
		note:     "one more node joins, sets its metadata and leaves, and all see each step; 15 times",
	},
	{name: "nodes_idle", size: 200, unit: "nodes", note: "an idle cluster for 3 s", run: measureIdle},
	{
		name: "nodes_broadcast", size: 200, unit: "nodes", run: measureNodesBroadcast,
		maxRatio: 40, // For each ack, the server looks whether another node's consumer still needs the message.
		note:     "200 broadcasts, handled by each node",
	},
	{name: "nodes_gather", size: 200, unit: "nodes", note: "Gather from all nodes, 200 times", run: measureNodesGather},
	{name: "nodes_overview", size: 200, unit: "nodes", note: "Overview and History, 20 times", run: measureNodesOverview},
}

const messagesPerKind = 20

// registerKinds returns a function that registers count kinds. Their handlers mark the number in the message.
func registerKinds(count int, handled *checklist) func(*cluster.Node) {
	handler := func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		var n int
		if _, err := fmt.Sscan(string(m.Body.Data), &n); err != nil {
			return cluster.Raw{}, err
		}
		handled.mark(n)
		return cluster.Raw{}, nil
	}
	return func(node *cluster.Node) {
		for i := range count {
			node.HandleRaw(itemName(i), handler)
		}
	}
}

func sendToKinds(ctx context.Context, sender *cluster.Node, kinds int) error {
	return forEach(ctx, kinds*messagesPerKind, func(ctx context.Context, i int) error {
		return sender.Send(ctx, cluster.Any(), cluster.Raw{Name: itemName(i % kinds), Data: fmt.Append(nil, i)})
	})
}

func measureKinds(ctx context.Context, t *trial) error {
	if _, err := t.observeStoppedService(ctx, nil); err != nil { // creates the streams
		return err
	}
	handled := newChecklist(t.size * messagesPerKind)
	return t.measure(func() error {
		nodes, err := t.joinMany(ctx, workers, registerKinds(t.size, handled))
		if err != nil {
			return err
		}
		if err := sendToKinds(ctx, nodes[0], t.size); err != nil {
			return err
		}
		if err := handled.wait(ctx); err != nil {
			return err
		}
		return forEach(ctx, workers, func(ctx context.Context, i int) error { return nodes[i].Leave(ctx) })
	})
}

// measureSteadyKinds gives each kind the same load at both sizes. In measureKinds, ten times the kinds get a tenth of the
// rate each, so the server, which writes a consumer's state at most every 100 ms, combines fewer of those writes.
func measureSteadyKinds(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size * messagesPerKind)
	sender, err := startService(ctx, t, workers, registerKinds(t.size, handled))
	if err != nil {
		return err
	}
	return t.measure(func() error {
		for round := range messagesPerKind {
			err := forEach(ctx, t.size, func(ctx context.Context, i int) error {
				return sender.Send(ctx, cluster.Any(), cluster.Raw{Name: itemName(i), Data: fmt.Append(nil, round*t.size+i)})
			})
			if err != nil {
				return err
			}
			if err := sleep(ctx, 200*time.Millisecond); err != nil {
				return err
			}
		}
		return handled.wait(ctx)
	})
}

func measureKindsOverview(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size * messagesPerKind)
	operator, err := startService(ctx, t, workers, registerKinds(t.size, handled))
	if err != nil {
		return err
	}
	if err := sendToKinds(ctx, operator, t.size); err != nil {
		return err
	}
	if err := handled.wait(ctx); err != nil {
		return err
	}
	return t.measure(func() error {
		return repeat(20, func() error { return expectOverview(ctx, operator, workers, t.size) })
	})
}

// expectOverview verifies that the overview shows each node with each kind.
func expectOverview(ctx context.Context, operator *cluster.Node, nodes, kinds int) error {
	got, err := sumOverview(ctx, operator, func(k cluster.KindOverview) int { return k.Nodes })
	if err != nil {
		return err
	}
	return expect("handlers in the overview", got, nodes*kinds)
}

func measureFormation(ctx context.Context, t *trial) error {
	if _, err := t.observeStoppedService(ctx, registerEcho); err != nil { // creates the streams
		return err
	}
	return t.measure(func() error {
		_, err := t.joinMany(ctx, int(math.Round(math.Sqrt(float64(t.size)))), registerEcho)
		return err
	})
}

func measureJoin(ctx context.Context, t *trial) error {
	nodes, err := t.joinMany(ctx, t.size, registerEcho)
	if err != nil {
		return err
	}
	const id = "newcomer"
	isUpdated := func(v cluster.View) bool {
		member, ok := v.Member(id)
		return ok && member.Metadata["zone"] == "a"
	}
	joinAndLeave := func() error {
		newcomer, err := t.join(ctx, id, registerEcho)
		if err != nil {
			return err
		}
		if err := waitForMembers(ctx, nodes, t.size+1); err != nil {
			return err
		}
		if err := newcomer.SetMetadata(ctx, map[string]string{"zone": "a"}); err != nil {
			return err
		}
		for _, node := range nodes {
			if err := node.Wait(ctx, isUpdated); err != nil {
				return err
			}
		}
		if err := newcomer.Leave(ctx); err != nil {
			return err
		}
		return waitForMembers(ctx, nodes, t.size)
	}
	// The small cluster must produce enough garbage for a collection too, or the two memory peaks are not comparable.
	return t.measure(func() error { return repeat(15, joinAndLeave) })
}

func measureIdle(ctx context.Context, t *trial) error {
	nodes, err := t.joinMany(ctx, t.size, registerEcho)
	if err != nil {
		return err
	}
	revision := nodes[0].View().Revision
	if err := t.measure(func() error { return sleep(ctx, 3*time.Second) }); err != nil {
		return err
	}
	return expect("revision of the membership", nodes[0].View().Revision, revision)
}

func measureNodesBroadcast(ctx context.Context, t *trial) error {
	return measureFanOut(ctx, t, t.size, 200)
}

func measureNodesGather(ctx context.Context, t *trial) error {
	return measureScatterGather(ctx, t, t.size, 200)
}

func measureNodesOverview(ctx context.Context, t *trial) error {
	operator, err := startService(ctx, t, t.size, registerEcho)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		return repeat(20, func() error {
			if err := expectOverview(ctx, operator, t.size, 1); err != nil {
				return err
			}
			history, err := operator.History(ctx)
			if err != nil {
				return err
			}
			return expect("nodes in the history", len(history), t.size)
		})
	})
}

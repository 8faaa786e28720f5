package growth

import (
	"context"

	"github.com/catga/catga-go/cluster"
)

var callOperations = []operation{
	{name: "call", size: 50_000, unit: "calls", note: "Call, balanced over 3 nodes", run: measureCall},
	{name: "gather", size: 20_000, unit: "gathers", note: "Gather from 3 nodes", run: measureGather},
	{
		name: "at_most_once", size: 100_000, unit: "messages", run: measureAtMostOnce,
		note: "Send with AtMostOnce, 64 in flight",
	},
}

// startService joins nodeCount members and returns an observer, whose requests all go through NATS.
func startService(ctx context.Context, t *trial, nodeCount int, register func(*cluster.Node)) (*cluster.Node, error) {
	if _, err := t.joinMany(ctx, nodeCount, register); err != nil {
		return nil, err
	}
	return t.observe(ctx)
}

func measureCall(ctx context.Context, t *trial) error {
	caller, err := startService(ctx, t, workers, registerEcho)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			reply, err := cluster.Call(ctx, caller, cluster.Any(), newItem(i))
			if err != nil {
				return err
			}
			return expect("reply", reply, i)
		})
	})
}

func measureGather(ctx context.Context, t *trial) error {
	return measureScatterGather(ctx, t, workers, t.size)
}

func measureScatterGather(ctx context.Context, t *trial, nodeCount, gathers int) error {
	caller, err := startService(ctx, t, nodeCount, registerEcho)
	if err != nil {
		return err
	}
	return t.measure(func() error {
		return forEach(ctx, gathers, func(ctx context.Context, i int) error {
			replied := map[string]bool{}
			for answer, err := range cluster.Gather(ctx, caller, cluster.All(), newItem(i)) {
				if err != nil {
					return err
				}
				if answer.Body == i {
					replied[answer.Node] = true
				}
			}
			return expect("nodes with the right reply", len(replied), nodeCount)
		})
	})
}

func measureAtMostOnce(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	// A node may drop messages when its handler slots are full, so the sender stays below that limit.
	inFlight := make(chan struct{}, 64)
	sender, err := startService(ctx, t, workers, func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			handled.mark(m.Body.N)
			<-inFlight
			return nil
		})
	})
	if err != nil {
		return err
	}
	return t.measure(func() error {
		for i := range t.size {
			select {
			case inFlight <- struct{}{}:
			case <-ctx.Done():
				return handled.wait(ctx)
			}
			if err := sender.Send(ctx, cluster.Any(), newItem(i), cluster.AtMostOnce()); err != nil {
				return err
			}
		}
		return handled.wait(ctx)
	})
}

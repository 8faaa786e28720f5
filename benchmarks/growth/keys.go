package growth

import (
	"context"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

var keyOperations = []operation{
	{name: "keyed_send", size: 30_000, unit: "messages", note: "Send, each to its own key", run: measureKeyedSend},
	{
		name: "keyed_many", size: 200_000, unit: "messages", run: measureManyKeys,
		note: "3 workers drain a backlog with one key per message",
	},
	{
		name: "keyed_hot", size: 200_000, unit: "messages", run: measureHotKey,
		note: "3 workers drain a backlog on a single key",
	},
}

func sendToManyKeys(ctx context.Context, sender *cluster.Node, count int) error {
	return sendEach(ctx, sender, count, func(i int) cluster.Target { return cluster.Key(itemName(i)) })
}

func measureKeyedSend(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	sender, err := t.observeStoppedService(ctx, handled.registerHandler)
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return sendToManyKeys(ctx, sender, t.size) }); err != nil {
		return err
	}
	if _, err := t.join(ctx, "worker", handled.registerHandler); err != nil {
		return err
	}
	return handled.wait(ctx)
}

func measureManyKeys(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	return measureDrain(ctx, t, handled, handled.registerHandler, func(sender *cluster.Node) error {
		return sendToManyKeys(ctx, sender, t.size)
	})
}

func measureHotKey(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	var lastSeq, outOfOrder atomic.Uint64
	register := func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			if !handled.seen[m.Body.N].Load() && lastSeq.Swap(m.Seq) > m.Seq { // a redelivery may go back
				outOfOrder.Add(1)
			}
			handled.mark(m.Body.N)
			return nil
		})
	}
	err := measureDrain(ctx, t, handled, register, func(sender *cluster.Node) error {
		return sendEach(ctx, sender, t.size, func(int) cluster.Target { return cluster.Key("hot") })
	})
	if err != nil {
		return err
	}
	return expect("messages out of order", outOfOrder.Load(), 0)
}

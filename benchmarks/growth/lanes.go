package growth

import (
	"context"

	"github.com/catga/catga-go/cluster"
)

const messagesPerLane = 5

var laneOperations = []operation{
	{name: "lane_send", size: 30_000, unit: "messages", note: "Send, 5 messages to each lane", run: measureLaneSend},
	{
		name: "lane_drain", size: 50_000, unit: "messages", run: measureLaneDrain,
		note: "3 workers drain a backlog with 5 messages per lane",
	},
}

// registerLanes returns a function that registers a handler with a concurrency limit per lane.
func registerLanes(handled *checklist) func(*cluster.Node) {
	return func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			if err := expect("lane", m.Lane, itemName(m.Body.N/messagesPerLane)); err != nil {
				return err
			}
			handled.mark(m.Body.N)
			return nil
		}, cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 2} }))
	}
}

func sendToLanes(ctx context.Context, sender *cluster.Node, count int) error {
	return sendEach(ctx, sender, count, func(i int) cluster.Target { return cluster.Lane(itemName(i / messagesPerLane)) })
}

func measureLaneSend(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	sender, err := t.observeStoppedService(ctx, registerLanes(handled))
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return sendToLanes(ctx, sender, t.size) }); err != nil {
		return err
	}
	if _, err := t.join(ctx, "worker", registerLanes(handled)); err != nil {
		return err
	}
	return handled.wait(ctx)
}

func measureLaneDrain(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	return measureDrain(ctx, t, handled, registerLanes(handled), func(sender *cluster.Node) error {
		return sendToLanes(ctx, sender, t.size)
	})
}

package growth

import (
	"context"

	"github.com/catga/catga-go/cluster"
)

var eventOperations = []operation{
	{name: "event_publish", size: 30_000, unit: "events", note: "Publish, each with its own key", run: measurePublish},
	{
		name: "event_catch_up", size: 50_000, unit: "events", run: measureCatchUp,
		note: "a group of 3 nodes catches up on events with one key each",
	},
}

// registerSubscriber gives node a subscription that marks each item.
func (c *checklist) registerSubscriber(node *cluster.Node) {
	cluster.Subscribe(node, "billing", func(_ context.Context, m *cluster.Msg[item]) error {
		c.mark(m.Body.N)
		return nil
	})
}

func publishItems(ctx context.Context, publisher *cluster.Node, count int) error {
	return forEach(ctx, count, func(ctx context.Context, i int) error {
		return publisher.Publish(ctx, newItem(i), cluster.OrderingKey(itemName(i)))
	})
}

func measurePublish(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	publisher, err := t.observeStoppedService(ctx, handled.registerSubscriber)
	if err != nil {
		return err
	}
	if err := t.measure(func() error { return publishItems(ctx, publisher, t.size) }); err != nil {
		return err
	}
	if _, err := t.join(ctx, "subscriber", handled.registerSubscriber); err != nil {
		return err
	}
	return handled.wait(ctx)
}

func measureCatchUp(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	return measureDrain(ctx, t, handled, handled.registerSubscriber, func(publisher *cluster.Node) error {
		return publishItems(ctx, publisher, t.size)
	})
}

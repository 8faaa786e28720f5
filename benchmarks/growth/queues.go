package growth

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
)

var queueOperations = []operation{
	{name: "send", size: 50_000, unit: "messages", note: "Send to a work queue", run: measureEnqueue(sendToQueue)},
	{
		name: "send_unique", size: 20_000, unit: "messages", run: measureEnqueue(sendTwice),
		note: "Send each message twice with Unique",
	},
	{
		name: "send_batch", size: 100_000, unit: "messages", run: measureEnqueue(sendBatchToQueue),
		note: "one SendBatch with an ID",
	},
	{
		name: "send_packed", size: 50_000, unit: "messages", run: measureEnqueue(sendPacked),
		note: "Pack, and SendPacked in batches",
	},
	{
		name: "backlog", size: 100_000, unit: "messages", run: measureBacklog,
		note: "3 workers join and drain a work queue",
	},
	{
		name: "mailbox", size: 10_000, unit: "messages", run: measureMailbox,
		note: "fill and drain a mailbox, which holds 10,000",
	},
	{
		name: "broadcast", size: 20_000, unit: "messages", run: measureBroadcast,
		note: "Broadcast, handled by each of 3 nodes",
	},
	{
		name: "retry", size: 20_000, unit: "messages", run: measureRetry,
		note: "drain a backlog in which each message fails once",
	},
	{
		name: "delayed", size: 30_000, unit: "messages", run: measureDelayed,
		note: "store and handle messages that are due together",
	},
	{name: "delayed_cancel", size: 10_000, unit: "messages", note: "Cancel each delayed message", run: measureCancel},
	{
		name: "schedules", size: 5000, unit: "schedules", run: measureSchedules,
		note: "Schedule each, list them, Unschedule each",
	},
}

// measureEnqueue measures how enqueue builds up a backlog.
func measureEnqueue(enqueue func(ctx context.Context, sender *cluster.Node, count int) error) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		sender, err := t.observeStoppedService(ctx, registerEcho)
		if err != nil {
			return err
		}
		if err := t.measure(func() error { return enqueue(ctx, sender, t.size) }); err != nil {
			return err
		}
		return expectBacklog(ctx, sender, t.size)
	}
}

func sendToQueue(ctx context.Context, sender *cluster.Node, count int) error {
	return sendEach(ctx, sender, count, func(int) cluster.Target { return cluster.Any() })
}

func sendTwice(ctx context.Context, sender *cluster.Node, count int) error {
	return forEach(ctx, count, func(ctx context.Context, i int) error {
		return repeat(2, func() error { return sender.Send(ctx, cluster.Any(), newItem(i), cluster.Unique(itemName(i))) })
	})
}

func sendBatchToQueue(ctx context.Context, sender *cluster.Node, count int) error {
	return sendOneBatch(ctx, sender, cluster.Any(), count)
}

// sendOneBatch stores count items in one call. Without an ID, SendBatch times the server and chooses between pipelined
// writes and atomic batches, which need half as many messages. The two sizes could then measure different protocols.
func sendOneBatch(ctx context.Context, sender *cluster.Node, to cluster.Target, count int) error {
	batch := make([]cluster.Message, count)
	for i := range batch {
		batch[i] = newItem(i)
	}
	return sender.SendBatch(ctx, to, batch, cluster.ID("batch"))
}

func sendPacked(ctx context.Context, sender *cluster.Node, count int) error {
	for batch := range itemBatches(count) {
		var outbox []cluster.Packed
		for _, m := range batch {
			packed, err := sender.Pack(ctx, cluster.Any(), m)
			if err != nil {
				return err
			}
			outbox = append(outbox, packed...)
		}
		if err := sender.SendPacked(ctx, outbox); err != nil {
			return err
		}
	}
	return nil
}

// measureDrain lets enqueue build up a backlog, and measures how new workers drain it until handled is complete.
func measureDrain(
	ctx context.Context, t *trial, handled *checklist, register func(*cluster.Node), enqueue func(*cluster.Node) error,
) error {
	sender, err := t.observeStoppedService(ctx, register)
	if err != nil {
		return err
	}
	if err := enqueue(sender); err != nil {
		return err
	}
	return t.measure(func() error {
		if _, err := t.joinMany(ctx, workers, register); err != nil {
			return err
		}
		return handled.wait(ctx)
	})
}

func measureBacklog(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	return measureDrain(ctx, t, handled, handled.registerHandler, func(sender *cluster.Node) error {
		return sendBatches(ctx, sender, cluster.Any(), t.size)
	})
}

func measureRetry(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	register := func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			if m.Attempt == 1 {
				return errors.New("the first attempt fails")
			}
			handled.mark(m.Body.N)
			return nil
		}, cluster.Retry(cluster.RetryPolicy{Min: 200 * time.Millisecond}))
	}
	return measureDrain(ctx, t, handled, register, func(sender *cluster.Node) error {
		return sendBatches(ctx, sender, cluster.Any(), t.size)
	})
}

func measureMailbox(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	node, err := t.join(ctx, "owner", handled.registerHandler)
	if err != nil {
		return err
	}
	if err := node.Pause(item{}.Kind()); err != nil {
		return err
	}
	return t.measure(func() error {
		// Filling the mailbox is measured too, because a paused node already fetches the first messages.
		if err := sendOneBatch(ctx, node, cluster.To(node.ID()), t.size); err != nil {
			return err
		}
		if err := node.Resume(item{}.Kind()); err != nil {
			return err
		}
		return handled.wait(ctx)
	})
}

func measureBroadcast(ctx context.Context, t *trial) error {
	return measureFanOut(ctx, t, workers, t.size)
}

// measureFanOut measures broadcasts until every node has handled every message.
func measureFanOut(ctx context.Context, t *trial, nodeCount, messages int) error {
	handled := newChecklist(nodeCount * messages)
	var registered atomic.Int64
	nodes, err := t.joinMany(ctx, nodeCount, func(node *cluster.Node) {
		offset := int(registered.Add(1)-1) * messages
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			handled.mark(offset + m.Body.N)
			return nil
		})
	})
	if err != nil {
		return err
	}
	return t.measure(func() error {
		err := forEach(ctx, messages, func(ctx context.Context, i int) error { return nodes[0].Broadcast(ctx, newItem(i)) })
		if err != nil {
			return err
		}
		return handled.wait(ctx)
	})
}

func measureDelayed(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	var firstRun atomic.Int64
	nodes, err := t.joinMany(ctx, workers, func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			firstRun.CompareAndSwap(0, time.Now().UnixNano())
			handled.mark(m.Body.N)
			return nil
		})
	})
	if err != nil {
		return err
	}
	return t.measure(func() error {
		// The delay is long enough to store all messages before they are due.
		due := time.Now().Add(100*time.Millisecond + time.Duration(t.size)*100*time.Microsecond)
		if err := sendBatches(ctx, nodes[0], cluster.Any(), t.size, cluster.At(due)); err != nil {
			return err
		}
		if err := handled.wait(ctx); err != nil {
			return err
		}
		if early := due.Sub(time.Unix(0, firstRun.Load())); early > 0 {
			return fmt.Errorf("a message was handled %v before it was due", early)
		}
		return nil
	})
}

func measureCancel(ctx context.Context, t *trial) error {
	node, err := t.join(ctx, "worker", registerEcho)
	if err != nil {
		return err
	}
	err = forEach(ctx, t.size, func(ctx context.Context, i int) error {
		return node.Send(ctx, cluster.Any(), newItem(i), cluster.ID(itemName(i)), cluster.After(time.Hour))
	})
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error { return node.Cancel(ctx, itemName(i)) })
	})
	if err != nil {
		return err
	}
	return expect("a canceled message is gone", errors.Is(node.Cancel(ctx, itemName(0)), cluster.ErrNotDelayed), true)
}

func measureSchedules(ctx context.Context, t *trial) error {
	node, err := t.join(ctx, "worker", registerEcho)
	if err != nil {
		return err
	}
	changeEach := func(change func(ctx context.Context, i int) error, want int) error {
		if err := forEach(ctx, t.size, change); err != nil {
			return err
		}
		schedules, err := node.Schedules(ctx)
		if err != nil {
			return err
		}
		return expect("schedules", len(schedules), want)
	}
	return t.measure(func() error {
		err := changeEach(func(ctx context.Context, i int) error {
			return node.Schedule(ctx, itemName(i), "@every 24h", newItem(i))
		}, t.size)
		if err != nil {
			return err
		}
		return changeEach(func(ctx context.Context, i int) error { return node.Unschedule(ctx, itemName(i)) }, 0)
	})
}

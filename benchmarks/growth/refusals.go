package growth

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

var refusalOperations = []operation{
	{
		name: "event_full", size: 10_000, factor: 100, unit: "events", run: measureFullEvents,
		note: "Publish to a full stream of 1 MiB, whose group keeps running",
	},
	{
		name: "state_send", size: 5000, factor: 100, unit: "updates", run: measureStateSend,
		note: "Update with a job, which waits for the relay",
	},
	{
		name: "job_dropped_results", size: 3200, factor: 100, minSize: 32, unit: "jobs", run: measureDroppedResults, waitsMinutes: true,
		note: "run jobs whose results of 16 KiB displace as many in a full bucket",
	},
	{
		name: "job_duplicate", size: 5000, factor: 100, unit: "jobs", run: measureDuplicates,
		note: "Start each queued job again, with its own body and with another one",
	},
	{
		name: "job_duplicate_batch", size: 5000, factor: 100, unit: "jobs", run: measureDuplicateBatches,
		note: "StartBatch with the IDs of queued jobs and other bodies",
	},
	{
		name: "mail_limited", size: 5000, factor: 100, unit: "messages", run: measureLimitedMail,
		note: "3 nodes drain their mailboxes under a ClusterLimit of 8",
	},
}

const smallestStream = 1 << 20

func measureFullEvents(ctx context.Context, t *trial) error {
	const fillers = 1200 // of 1 KiB each
	handled := newChecklist(fillers + t.size)
	publisher, err := startService(ctx, t, 1, handled.registerSubscriber)
	if err != nil {
		return err
	}
	if _, err := publisher.Streams().Update(ctx, "events", cluster.StreamLimits{MaxBytes: smallestStream}); err != nil {
		return err
	}

	publish := func(first, count int) error {
		return forEach(ctx, count, func(ctx context.Context, i int) error {
			return publisher.Publish(ctx, item{N: first + i, Padding: strings.Repeat("x", 1<<10)})
		})
	}
	if err := publish(0, fillers); err != nil {
		return err
	}
	if err := t.measure(func() error { return publish(fillers, t.size) }); err != nil {
		return err
	}
	return handled.wait(ctx)
}

func measureStateSend(ctx context.Context, t *trial) error {
	node, err := t.join(ctx, "owner", registerJob)
	if err != nil {
		return err
	}
	store, err := state.Open[item](ctx, node, "items")
	if err == nil {
		err = node.PauseKind(ctx, item{}.Kind())
	}
	if err != nil {
		return err
	}

	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			job, err := jobs.Pack(ctx, node, itemName(i), cluster.Any(), newItem(i))
			if err == nil {
				_, err = store.Update(ctx, itemName(i), func(*item) error { return nil }, state.Send(job))
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	return expectQueued(ctx, node, t.size)
}

func measureDroppedResults(ctx context.Context, t *trial) error {
	const resultBytes = 16 << 10
	client, err := startService(ctx, t, 1, func(node *cluster.Node) {
		jobs.Handle(node, func(context.Context, *cluster.Msg[item]) (string, error) {
			return strings.Repeat("x", resultBytes), nil
		})
	})
	if err != nil {
		return err
	}
	runJobs := func(first, count int) error {
		return forEach(ctx, count, func(ctx context.Context, i int) error {
			return runJobWhenAdmitted(ctx, client, first+i)
		})
	}

	old := 2 * t.size
	if err := runJobs(0, old); err != nil {
		return err
	}
	limit := cluster.StreamLimits{MaxBytes: int64(old) * resultBytes * 6 / 5} // The bucket is then about to be swept.
	if _, err := client.Streams().Update(ctx, "jobs", limit); err != nil {
		return err
	}
	if err := sleep(ctx, 2*time.Minute+5*time.Second); err != nil { // Younger results are never dropped.
		return err
	}

	if err := t.measure(func() error { return runJobs(old, t.size) }); err != nil {
		return err
	}
	first, err := jobs.Get(ctx, client, itemName(0))
	return errors.Join(err, expect("the first result is dropped", first.ResultDropped, true))
}

// runJobWhenAdmitted starts an item as soon as the bucket has space, and waits for its result.
func runJobWhenAdmitted(ctx context.Context, client *cluster.Node, n int) error {
	for {
		err := jobs.Start(ctx, client, itemName(n), cluster.Any(), newItem(n))
		if err == nil {
			_, err = jobs.Result[string](ctx, client, itemName(n))
		}
		if !errors.Is(err, cluster.ErrFull) {
			return err
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

func measureDuplicates(ctx context.Context, t *trial) error {
	client, err := queueJobs(ctx, t)
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		return forEach(ctx, t.size, func(ctx context.Context, i int) error {
			repeat := jobs.Start(ctx, client, itemName(i), cluster.Any(), newItem(i))
			other := jobs.Start(ctx, client, itemName(i), cluster.Any(), newItem(i+1))
			return errors.Join(repeat, expect("another body is refused", errors.Is(other, cluster.ErrDuplicate), true))
		})
	})
	if err != nil {
		return err
	}
	return expectQueued(ctx, client, t.size)
}

func measureDuplicateBatches(ctx context.Context, t *trial) error {
	client, err := queueJobs(ctx, t)
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		for first := 0; first < t.size; first += batchSize {
			items := make([]jobs.BatchItem, min(batchSize, t.size-first))
			for i := range items {
				items[i] = jobs.BatchItem{ID: itemName(first + i), Message: newItem(-1)}
			}
			if err := jobs.StartBatch(ctx, client, items); !errors.Is(err, cluster.ErrDuplicate) {
				return errors.Join(err, errors.New("the batch was not refused as a duplicate"))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return expectQueued(ctx, client, t.size)
}

func measureLimitedMail(ctx context.Context, t *trial) error {
	handled := newChecklist(t.size)
	nodes, err := t.joinMany(ctx, workers, func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			handled.mark(m.Body.N)
			return nil
		}, cluster.ClusterLimit(8))
	})
	if err != nil {
		return err
	}
	sender := nodes[0]
	if err := sender.PauseKind(ctx, item{}.Kind()); err != nil {
		return err
	}

	return t.measure(func() error {
		err := sendEach(ctx, sender, t.size, func(i int) cluster.Target { return cluster.To(nodes[i%workers].ID()) })
		if err == nil {
			err = sender.ResumeKind(ctx, item{}.Kind())
		}
		if err != nil {
			return err
		}
		return handled.wait(ctx)
	})
}

package growth

import (
	"context"
	"encoding/json"

	"github.com/catga/catga-go/cluster"
)

var queuedOperations = []operation{
	{name: "queued_page", size: 50_000, unit: "messages", note: "Find, all pages of 100", run: measureQueuedPages},
	{name: "queued_drop", size: 50_000, unit: "messages", note: "DropAll of a kind", run: measureQueuedDrop},
}

// queueItems returns an observer of a work queue that holds t.size items and has no worker.
func queueItems(ctx context.Context, t *trial) (*cluster.Node, error) {
	operator, err := t.observeStoppedService(ctx, registerEcho)
	if err != nil {
		return nil, err
	}
	return operator, sendBatches(ctx, operator, cluster.Any(), t.size)
}

func measureQueuedPages(ctx context.Context, t *trial) error {
	operator, err := queueItems(ctx, t)
	if err != nil {
		return err
	}
	found := newChecklist(t.size)
	return t.measure(func() error {
		for filter := (cluster.QueuedFilter{Kind: item{}.Kind(), Limit: pageSize}); ; {
			last := ""
			for m, err := range operator.Queued().Find(ctx, filter) {
				if err != nil {
					return err
				}
				var it item
				if err := json.Unmarshal(m.Message.Data, &it); err != nil {
					return err
				}
				found.mark(it.N)
				last = m.Ref
			}
			if filter.Cursor = last; last == "" {
				return found.verify()
			}
		}
	})
}

func measureQueuedDrop(ctx context.Context, t *trial) error {
	operator, err := queueItems(ctx, t)
	if err != nil {
		return err
	}
	err = t.measure(func() error {
		dropped, err := operator.Queued().DropAll(ctx, cluster.QueuedFilter{Kind: item{}.Kind()})
		if err != nil {
			return err
		}
		return expect("dropped", dropped, t.size)
	})
	if err != nil {
		return err
	}
	return expectBacklog(ctx, operator, 0)
}

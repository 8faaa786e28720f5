package growth

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

var presenceOperations = []operation{
	{
		name: "presence_room", size: 2000, unit: "users", run: measureBigRoom,
		note: "a gateway leaves a room, and another with as many watchers applies that; the watchers read afterwards",
	},
}

// joinRoom returns a gateway that has t.size users in one room.
func joinRoom(ctx context.Context, t *trial, id string) (*cluster.Node, *presence.Directory[int], error) {
	var room *presence.Directory[int]
	node, err := t.join(ctx, id, func(n *cluster.Node) { room = presence.New[int](n, "room") })
	if err != nil {
		return nil, nil, err
	}

	err = forEach(ctx, t.size, func(_ context.Context, i int) error {
		_, err := room.Add(id+"."+itemName(i), i)
		return err
	})
	return node, room, errors.Join(err, room.Wait(ctx))
}

// measureBigRoom pauses the watchers, because their own loops necessarily run once for each pair of watcher and change.
func measureBigRoom(ctx context.Context, t *trial) error {
	leaving, _, err := joinRoom(ctx, t, "leaving")
	if err != nil {
		return err
	}
	_, room, err := joinRoom(ctx, t, "staying")
	if err != nil {
		return err
	}

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	paused, resume := context.WithCancel(ctx)
	defer resume()

	synced := newChecklist(t.size)
	informed := newChecklist(t.size)
	for i := range t.size {
		watching.Go(func() {
			left := 0
			for e := range room.Watch(ctx, "") {
				switch e.Kind {
				case cluster.Synced:
					synced.mark(i)
					<-paused.Done()
				case cluster.Left:
					left++
				}
				if left == t.size {
					informed.mark(i)
				}
			}
		})
	}
	if err := synced.wait(ctx); err != nil {
		return err
	}

	err = t.measure(func() error {
		err := leaving.Leave(ctx)
		for err == nil && len(room.Lookup("leaving."+itemName(0))) > 0 {
			err = sleep(ctx, time.Millisecond)
		}
		return err
	})
	if err != nil {
		return err
	}

	resume()
	return informed.wait(ctx)
}

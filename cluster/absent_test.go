package cluster_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestDelayedBroadcastWhileTheOnlyWorkerRestarts(t *testing.T) {
	natstest.Heavy(t)
	crash := func(downtime time.Duration) func(*fleet) {
		return func(f *fleet) {
			f.join("").kill()
			f.pass(downtime)
		}
	}
	for name, stop := range map[string]func(*fleet){
		"exited":    crash(10 * time.Second),
		"forgotten": crash(3 * time.Minute),
		"left":      func(f *fleet) { f.must(f.join("").Leave(f.Context())) },
		"evicted": func(f *fleet) {
			f.joinAndLeave("worker")
			f.deleteBroadcastConsumer("worker")
		},
	} {
		t.Run(name, func(t *testing.T) {
			runFleet(t, func(f *fleet) {
				stop(f)
				f.pass(time.Second)
				ctx := f.Context()
				if f.keeper.Send(ctx, cluster.All(), memo{"now"}) == nil {
					f.Error("Send() = nil without a delay, want an error because no node could receive it")
				}
				if f.keeper.Send(ctx, cluster.All(cluster.Where("zone = typo")), memo{"typo"}, cluster.After(time.Second)) == nil {
					f.Error("Send() = nil for a selector that matches no known node, want an error")
				}

				f.must(f.keeper.Send(ctx, cluster.All(), memo{"after"}, cluster.After(10*time.Second)))
				f.must(f.keeper.Send(ctx, cluster.Others(), memo{"at"}, cluster.At(time.Now().Add(10*time.Second))))

				replacement := f.join("")
				f.pass(15 * time.Second)
				replacement.handled.WantInAnyOrder(f, "after", "at")
			})
		})
	}
}

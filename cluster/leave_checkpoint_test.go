package cluster_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestLeaveBlamesAnUnresponsiveDispatcher(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		// Both nodes have the same subscription, because a new one would end the term of the dispatcher.
		joinGroup := func(id string) *pod {
			p := f.newPod(id)
			cluster.Subscribe(p.Node, "audit", func(context.Context, *cluster.Msg[memo]) error {
				p.handled.Println("started")
				<-p.Leaving()
				return nil
			}, cluster.Concurrency(1))
			f.must(p.Join(f.Context()))
			f.pass(time.Second)
			return p
		}
		dispatcher := joinGroup("dispatcher")
		worker := joinGroup("worker")

		f.must(f.keeper.Publish(f.Context(), memo{"first"}))
		f.must(f.keeper.Publish(f.Context(), memo{"second"}))
		worker.handled.Await(f, "started")

		dispatcher.link.Silence()
		defer dispatcher.link.Heal()

		err := worker.Leave(f.Context())
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "a dispatcher has not stored its checkpoint") {
			f.Errorf("Leave() = %v, want a timeout that names the dispatcher as its cause", err)
		}
	})
}

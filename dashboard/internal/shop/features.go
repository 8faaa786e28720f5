package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/presence"
	"github.com/catga/catga-go/state"
)

// Quote is a call.
type Quote struct{}

// Kind implements cluster.Message.
func (Quote) Kind() string { return "price.quote" }

// Returns declares the type of the reply.
func (Quote) Returns(int) {}

// Notice is sent to one node, to all nodes and to a topic.
type Notice struct{ Text string }

// Kind implements cluster.Message.
func (Notice) Kind() string { return "notice" }

// handleFeatures adds the features that the back office lacks.
func handleFeatures(n *cluster.Node) *cluster.Tasks {
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[Quote]) (int, error) { return 42, nil })
	cluster.Handle(n, func(context.Context, *cluster.Msg[Notice]) error { return nil }, cluster.ClusterLimit(4))
	_, _ = presence.New[string](n, "staff").Add("ann", "laptop") // This entry is within all limits.
	return cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
		<-ctx.Done()
		return nil
	})
}

// seedFeatures uses every feature without causing a finding. Several nodes may call it.
func seedFeatures(ctx context.Context, n *cluster.Node, tasks *cluster.Tasks) error {
	go func() {
		_ = n.Lock(ctx, "session:"+n.ID(), func(ctx context.Context, _ cluster.Term) error { // An outage ends the lock.
			<-ctx.Done()
			return nil
		})
	}()
	visits, err := state.Open[int](ctx, n, "visits")
	if err != nil {
		return err
	}
	_, stateErr := visits.Update(ctx, n.ID(), func(count *int) error {
		*count++
		return nil
	})
	_, callErr := cluster.Call(ctx, n, cluster.Any(), Quote{})
	errs := []error{
		stateErr, callErr, tasks.Set([]string{"a", "b", "c", "d"}),
		n.Publish(ctx, Paid{1}),
		n.Send(ctx, cluster.Lane(n.ID()), Webhook{hostileText}),
		n.Send(ctx, cluster.Any(), Newsletter{hostileText}, cluster.After(time.Hour)),
		jobs.Start(ctx, n, "refund-"+n.ID(), cluster.Any(), Refund{100}, jobs.Label("customer", "17")),
		jobs.Start(ctx, n, "export-"+n.ID(), cluster.Key(n.ID()), Export{}),
	}
	for i, to := range []cluster.Target{cluster.To(n.ID()), cluster.All(), cluster.Topic("news")} {
		errs = append(errs, n.Send(ctx, to, Notice{fmt.Sprint(i, hostileText)}))
	}
	return errors.Join(errs...)
}

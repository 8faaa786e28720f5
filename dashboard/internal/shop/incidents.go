package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// Delivery is a job that is undone until the carrier is repaired. From then on, a quarter of them are rejected.
type Delivery struct{ N int }

// Kind implements cluster.Message.
func (Delivery) Kind() string { return "delivery" }

// Trip is a job whose undo never succeeds.
type Trip struct{}

// Kind implements cluster.Message.
func (Trip) Kind() string { return "trip" }

// Dunning is a job that waits for a payment. The name of that signal is misspelled until the webhook is repaired.
type Dunning struct{}

// Kind implements cluster.Message.
func (Dunning) Kind() string { return "dunning" }

// incidents is a cluster with four faults that cause neither a backlog nor a dead letter.
type incidents struct{ trouble }

func (in *incidents) handle(n *cluster.Node) {
	jobs.Handle(n, in.runDelivery)
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[Trip]) (bool, error) {
		jobs.Undo(ctx, "cancel hotel", func(context.Context) error { return errors.New("the hotel has closed " + hostileText) })
		return false, cluster.Permanent(errors.New("the flight is sold out"))
	})
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[Dunning]) (string, error) {
		_, err := jobs.AwaitSignal[bool](ctx, "paid", 3*time.Second)
		if errors.Is(err, jobs.ErrTimeout) {
			return "reminded", nil
		}
		return "paid", err
	})
	cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[Paid]) error { return errors.New("the amount is negative") })
}

func (in *incidents) runDelivery(ctx context.Context, m *cluster.Msg[Delivery]) (string, error) {
	jobs.Undo(ctx, "release stock", func(context.Context) error { return nil })
	if m.Body.N%4 == 0 && !in.isBroken("carrier") {
		return "", &cluster.HandlerError{Code: http.StatusUnprocessableEntity, Message: "the carrier does not serve the address"}
	}
	return jobs.TryStep(ctx, "ship", cluster.RetryPolicy{Retries: 1}, func(context.Context) (string, error) {
		if in.isBroken("carrier") {
			return "", errors.New("the carrier is down")
		}
		return "parcel", nil
	})
}

func (in *incidents) seed(ctx context.Context, n *cluster.Node) error {
	go in.startJobs(ctx, n)
	return errors.Join(
		jobs.Start(ctx, n, "trip-7", cluster.Any(), Trip{}),
		n.Publish(ctx, Paid{17}, cluster.OrderingKey("order-17"), cluster.ID("payment-17")))
}

// startJobs ignores errors, because the next jobs follow in a second.
func (in *incidents) startJobs(ctx context.Context, n *cluster.Node) {
	for i, tick := 0, time.Tick(time.Second); ctx.Err() == nil; i++ {
		signal := "paid"
		if in.isBroken("webhook") {
			signal = "piad"
		}
		_ = jobs.Start(ctx, n, fmt.Sprint("delivery-", i), cluster.Any(), Delivery{i})
		_ = jobs.Start(ctx, n, fmt.Sprint("dunning-", i), cluster.Any(), Dunning{})
		_ = jobs.Signal(ctx, n, fmt.Sprint("dunning-", i), signal, true)
		<-tick
	}
}

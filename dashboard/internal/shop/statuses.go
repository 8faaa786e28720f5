package main

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// Booking is a job that continues Rounds times, and then stays in a status.
type Booking struct {
	Status string
	Rounds int
}

// Kind implements cluster.Message.
func (Booking) Kind() string { return "trip.book" }

var errAirline = errors.New(`reserve a seat: the airline answered 503 Service Unavailable: the fare database is being migrated`)

func runBooking(ctx context.Context, m *cluster.Msg[Booking]) (bool, error) {
	if m.Body.Rounds > 0 {
		return false, jobs.Continue(ctx, Booking{m.Body.Status, m.Body.Rounds - 1})
	}
	failure := cluster.RetryAfter(time.Duration(m.Attempt/3)*time.Hour, errAirline) // The first three attempts have no backoff.
	switch m.Body.Status {
	case "retrying":
		return false, failure
	case "sleeping":
		return true, jobs.Sleep(ctx, "check-in", 24*time.Hour)
	case "awaiting":
		_, err := jobs.AwaitAny(ctx, "payment", time.Hour, jobs.OnSignal("paid", nil), jobs.OnSignal("abort", nil))
		return true, err
	case "undoing":
		jobs.Undo(ctx, "cancel hotel", func(context.Context) error { return nil })
		jobs.Undo(ctx, "cancel flight", func(context.Context) error { return failure })
		return false, &cluster.HandlerError{Code: http.StatusConflict, Message: "no rental car is available"}
	}
	return true, nil
}

func seedBookings(ctx context.Context, n *cluster.Node) error {
	errs := []error{
		n.PauseKind(ctx, Export{}.Kind()),
		n.Send(ctx, cluster.Lane("org-unpaid"), Webhook{}),
		jobs.Start(ctx, n, "trip-delayed", cluster.Any(), Booking{}, cluster.After(time.Hour)),
		jobs.Start(ctx, n, "trip-continued", cluster.Any(), Booking{Rounds: 2}),
		jobs.Start(ctx, n, "export-queued", cluster.Any(), Export{}),
	}
	for _, status := range []string{"retrying", "sleeping", "awaiting", "undoing"} {
		errs = append(errs, jobs.Start(ctx, n, "trip-"+status, cluster.Any(), Booking{Status: status}, jobs.Label("customer", "17")))
	}
	return errors.Join(errs...)
}

package releasetest

import (
	"context"
	"errors"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// booking is a saga whose job ID says how far it gets.
type booking struct{}

func (booking) Kind() string { return "booking" }

func runBooking(ctx context.Context, m *cluster.Msg[booking]) (string, error) {
	jobs.Undo(ctx, "release", func(context.Context) error {
		if m.ID == "undoing" {
			return cluster.RetryAfter(time.Hour, errors.New("busy"))
		}
		return nil
	})
	seat, err := jobs.TryStep(ctx, "reserve", cluster.RetryPolicy{}, func(context.Context) (string, error) { return "1A", nil })
	if err != nil {
		return "", err
	}
	if m.ID != "booked" {
		return "", cluster.Permanent(errors.New("card declined"))
	}
	for _, wait := range []string{"extras", "payment"} {
		_, err := jobs.AwaitAny(ctx, wait, time.Hour, jobs.OnSignal("paid", new(bool)), jobs.OnPush("bag", new(int)))
		if err != nil {
			return "", err
		}
	}
	return seat, nil
}

// startBookings starts the sagas of the workload, and returns when none of them changes any more.
func startBookings(ctx context.Context, n *cluster.Node) error {
	var batch []jobs.BatchItem
	for _, id := range []string{"booked", "undoing", "undone"} {
		batch = append(batch, jobs.BatchItem{ID: id, Message: booking{}})
	}
	awaitJob := func(id string, ok func(jobs.Job) bool) error {
		return poll(ctx, func() bool {
			job, err := jobs.Get(ctx, n, id)
			return err == nil && ok(job)
		})
	}
	if err := jobs.StartBatch(ctx, n, batch); err != nil {
		return err
	}
	return errors.Join(
		awaitJob("undone", func(j jobs.Job) bool { return j.State == jobs.Failed }),
		awaitJob("undoing", func(j jobs.Job) bool { return j.Undoing && j.Reason == "retry" }),
		awaitJob("booked", func(j jobs.Job) bool { return j.WaitsFor == "any extras" }),
		jobs.Push(ctx, n, "booked", "bag", 1),
		awaitJob("booked", func(j jobs.Job) bool { return j.WaitsFor == "any payment" }),
	)
}

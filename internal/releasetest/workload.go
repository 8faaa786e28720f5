package releasetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/presence"
	"github.com/catga/catga-go/state"
)

type (
	export struct{ Outcome string }
	render struct{}
	ledger struct{}
	paid   struct{}
)

func (export) Kind() string { return "export" }
func (render) Kind() string { return "render" }
func (ledger) Kind() string { return "ledger" }
func (paid) Kind() string   { return "paid" }

// HandleWorkload registers the handlers for StartWorkload.
func HandleWorkload(n *cluster.Node) {
	busy := cluster.RetryAfter(time.Hour, errors.New("busy"))
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[export]) (string, error) { return runExport(ctx, n, m) })
	jobs.Handle(n, runBooking, cluster.SharedLimit("database", 3))
	cluster.Handle(n, func(context.Context, *cluster.Msg[ledger]) error { return busy })
	cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error { return busy })
	cluster.Handle(n, func(context.Context, *cluster.Msg[render]) error { return cluster.Permanent(errors.New("no ink")) },
		cluster.RateLimit(100, time.Second), cluster.ClusterLimit(5),
		cluster.PerLane(func(string) cluster.LaneLimit {
			return cluster.LaneLimit{Concurrency: 2, Rate: 1, Per: time.Hour, Weight: 2, MaxBacklog: 100}
		}))
	tasks := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
		<-ctx.Done()
		return nil
	})
	_ = tasks.Set([]string{"site"}) // StartWorkload fails if the task does not run.

	_, _ = presence.New[int](n, "users").Add("ann", 17) // The golden files list this entry.
}

func runExport(ctx context.Context, n *cluster.Node, m *cluster.Msg[export]) (string, error) {
	jobs.Progress(ctx, "reading")
	file, err := jobs.Step(ctx, "read", func(context.Context) (string, error) { return "file", nil })
	switch {
	case err != nil:
		return "", err
	case m.Body.Outcome == "failed":
		return "", cluster.Permanent(errors.New("disk full"))
	case m.Body.Outcome != "suspended":
		return file, nil
	}
	if err := jobs.Start(ctx, n, m.ID+"-child", cluster.Any(), export{}); err != nil {
		return "", err
	}
	if err := jobs.AwaitJobs(ctx, m.ID+"-child"); err != nil {
		return "", err
	}
	return jobs.AwaitSignal[string](ctx, "approval", time.Hour)
}

// StartWorkload gives a cluster something to show for each feature of the releases, and returns when nothing
// changes any more:
//
//   - the jobs "done", "failed", "delayed" and "suspended" of the kind "export", all with the label customer=17
//   - the sagas "booked", which waits for the signal "paid" or a push to "bag", "undoing" and "undone"
//   - a key "k" of the kind "ledger", and one of the subscription billing.on.paid, whose first message is in a backoff
//   - a lane "org" of the kind "render" that is held back by its rate, and a dead letter from it
//   - the spread "scrape" with the running task "site"
//   - the entry "ann" in the presence directory "users"
//   - a persistent pause of the kind "parked", the schedule "daily", the topic "room", and "ann" in the store "accounts"
func StartWorkload(ctx context.Context, n *cluster.Node) error {
	if err := startBookings(ctx, n); err != nil {
		return fmt.Errorf("start the sagas: %w", err)
	}
	accounts, err := state.Open[int](ctx, n, "accounts")
	if err != nil {
		return err
	}
	_, err = accounts.Update(ctx, "ann", func(balance *int) error { *balance = 17; return nil })
	label, header := jobs.Label("customer", "17"), cluster.Header("Tenant", "t")
	for _, outcome := range []string{"done", "failed", "suspended"} {
		err = errors.Join(err, jobs.Start(ctx, n, outcome, cluster.Any(), export{outcome}, label))
	}
	for range 3 {
		err = errors.Join(err,
			n.Send(ctx, cluster.Key("k"), ledger{}, header),
			n.Send(ctx, cluster.Lane("org"), render{}, header),
			n.Publish(ctx, paid{}, cluster.OrderingKey("k")))
	}
	err = errors.Join(err,
		jobs.Start(ctx, n, "delayed", cluster.Any(), export{}, label, cluster.After(time.Hour)),
		n.Send(ctx, cluster.To(n.ID()), ledger{}, cluster.After(time.Hour), cluster.ID("mail")),
		n.Send(ctx, cluster.Topic("room"), cluster.Raw{Name: "post", Data: []byte("{}")}),
		n.Schedule(ctx, "daily", "@every 24h", ledger{}),
		n.PauseKind(ctx, "parked"))
	if err == nil {
		err = poll(ctx, func() bool { return isWorkloadSettled(ctx, n) })
	}
	if err != nil {
		return fmt.Errorf("start the workload: %w", err)
	}
	return nil
}

// poll calls done until it returns true or ctx is done.
func poll(ctx context.Context, done func() bool) error {
	for tick := time.Tick(50 * time.Millisecond); !done(); {
		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func isWorkloadSettled(ctx context.Context, n *cluster.Node) bool {
	// An error leaves a zero value, which fails the comparisons below.
	done, _ := jobs.Get(ctx, n, "done")
	failed, _ := jobs.Inspect(ctx, n, "failed")
	suspended, _ := jobs.Get(ctx, n, "suspended")
	overview, _ := n.Overview(ctx)
	return done.State == jobs.Done && failed.DeadLetter != 0 && suspended.WaitsFor == "signal approval" &&
		slices.ContainsFunc(overview.Keys, func(k cluster.KeyOverview) bool { return k.Kind == "ledger" && k.Waiting == 3 && k.Attempts == 1 }) &&
		slices.ContainsFunc(overview.Flows, func(f cluster.FlowOverview) bool { return f.Waiting == 2 && f.Running == 0 && f.HeldBy != "" }) &&
		slices.ContainsFunc(overview.Kinds, func(k cluster.KindOverview) bool { return k.Kind == "render" && k.Dead == 1 }) &&
		slices.ContainsFunc(overview.Kinds, func(k cluster.KindOverview) bool { return k.Kind == "billing.on.paid" && k.Retrying == 1 }) &&
		slices.ContainsFunc(overview.Spreads, func(s cluster.SpreadOverview) bool { return s.Running[n.ID()] == 1 }) &&
		slices.ContainsFunc(overview.Subscriptions, func(s cluster.SubscriptionOverview) bool { return s.Lag == 3 })
}

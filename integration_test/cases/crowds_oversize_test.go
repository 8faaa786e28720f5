package cases_test

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func firstError[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		return err
	}
	return nil
}

func TestOversizedInputIsRefusedCheaply(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, huge := t.Context(), strings.Repeat("x@", 4<<20)
		stepErr := make(chan error, 1)
		n := join(t, natstest.Memory(t), func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) (int, error) {
				stepErr <- errorOf(jobs.Step(ctx, huge, func(context.Context) (int, error) {
					t.Error("a step ran although its name cannot be stored")
					return 0, nil
				}))
				return 0, nil
			})
		})
		check(t, n.Schedule(ctx, "kept", "@daily", note{}))
		store, err := state.Open[int](ctx, n, "prices")
		check(t, err)
		selectors := slices.Repeat([]cluster.Selector{cluster.Where("zone=a")}, 5000)
		ids := make([]string, 2000)
		for i := range ids {
			ids[i] = fmt.Sprint("node-", i)
		}
		reserved, invalid := "Nats-"+huge, huge+"\xff"
		send := func(to cluster.Target, opts ...cluster.SendOption) error { return n.Send(ctx, to, note{}, opts...) }
		configure := func(cfg cluster.Config) error { return errorOf(cluster.New(n.Conn(), cfg)) }
		for name, refuse := range map[string]func() error{
			"kind":            func() error { return n.Send(ctx, cluster.Any(), cluster.Raw{Name: huge}) },
			"ID":              func() error { return send(cluster.Any(), cluster.ID(huge)) },
			"key":             func() error { return send(cluster.Key(huge)) },
			"header name":     func() error { return send(cluster.Any(), cluster.Header(huge, "a")) },
			"reserved header": func() error { return send(cluster.Any(), cluster.Header(reserved, "a")) },
			"header value":    func() error { return send(cluster.Any(), cluster.Header("a", huge)) },
			"node":            func() error { return send(cluster.To(huge)) },
			"node list":       func() error { return send(cluster.Nodes(huge, huge)) },
			"selector":        func() error { return send(cluster.Any(cluster.Where(huge))) },
			"selector list":   func() error { return send(cluster.Any(selectors...)) },
			"topic":           func() error { return send(cluster.Topic(huge)) },
			"followed topic":  func() error { return firstError(cluster.Follow[note](ctx, n, huge, cluster.Last(0))) },
			"packed subject":  func() error { return n.SendPacked(ctx, []cluster.Packed{{Subject: huge}}) },
			"lock":            func() error { return n.Lock(ctx, huge, nil) },
			"holder":          func() error { return errorOf(n.Holder(ctx, huge)) },
			"paused kind":     func() error { return n.Pause(huge) },
			"remote pause":    func() error { return n.PauseOn(ctx, huge, n.ID()) },
			"paused nodes":    func() error { return n.PauseOn(ctx, "note", ids...) },
			"schedule name":   func() error { return n.Schedule(ctx, huge, "@daily", note{}) },
			"cron spec":       func() error { return n.Schedule(ctx, "a", huge, note{}) },
			"long cron spec":  func() error { return n.Schedule(ctx, "a", "* * * * "+huge[:10_000], note{}) },
			"time zone":       func() error { return n.Schedule(ctx, "a", "TZ="+huge[:10_000]+" @daily", note{}) },
			"unschedule":      func() error { return n.Unschedule(ctx, huge) },
			"wildcard name":   func() error { return n.Unschedule(ctx, "*") },
			"metadata": func() error {
				return configure(cluster.Config{Cluster: "c", Metadata: map[string]string{"a": invalid}})
			},
			"endpoint":       func() error { return configure(cluster.Config{Cluster: "c", Endpoint: invalid}) },
			"store name":     func() error { return errorOf(state.Open[int](ctx, n, huge)) },
			"state key":      func() error { return errorOf(store.Get(ctx, huge)) },
			"job ID":         func() error { return jobs.Start(ctx, n, huge, cluster.Any(), note{}) },
			"job key":        func() error { return jobs.Start(ctx, n, "a", cluster.Key(huge), note{}) },
			"job kind":       func() error { return jobs.Start(ctx, n, "a", cluster.Any(), cluster.Raw{Name: huge}) },
			"looked-up job":  func() error { return errorOf(jobs.Result[int](ctx, n, huge)) },
			"dashboard node": func() error { return errorOf(dashboard.Inspect(n).Node(ctx, huge)) },
			"dashboard kind": func() error { return errorOf(dashboard.Inspect(n).Kind(ctx, huge)) },
			"step name": func() error {
				check(t, jobs.Start(ctx, n, "step", cluster.Any(), note{}))
				return <-stepErr
			},
		} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := refuse()
			if err == nil {
				t.Errorf("%s: accepted", name)
				continue
			}
			text := err.Error()
			runtime.ReadMemStats(&after)
			if allocated := after.TotalAlloc - before.TotalAlloc; len(text) > 2000 || allocated > uint64(len(huge))/2 {
				t.Errorf("%s: allocated %d bytes for an error of %d bytes: %.200s", name, allocated, len(text), text)
			}
		}
	})
}

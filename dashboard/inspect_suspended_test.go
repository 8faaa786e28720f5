package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func handleApprovals(n *cluster.Node) {
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[export]) (bool, error) {
		return jobs.AwaitSignal[bool](ctx, m.Body.Text, 24*time.Hour)
	})
}

func TestKindWithSuspendedJobsIsNotIdle(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("a", handleApprovals)
		for i, signal := range []string{"secret-a", "secret-b", "secret-a"} {
			must(t, jobs.Start(t.Context(), n, fmt.Sprint("secret-", i), cluster.Any(), export{signal}))
			time.Sleep(time.Minute)
		}
		c, viewer := operatorOf(t, n), client{t, Handler(n, Config{})}
		s := fetch[State](viewer, "GET state")
		if k := s.Kinds["export"]; k.Status != "ok" || k.Suspended != 3 || time.Since(k.SuspendedSince).Round(time.Minute) != 3*time.Minute || s.SuspendedPartial {
			t.Errorf("got %+v", s)
		}
		c.want(200, "GET jobs/count?kind=export", `"states":{"waiting":3}`, `"waits_for":"signal secret-a","jobs":2,"oldest":"secret-0"`)
		if body := viewer.want(200, "GET jobs/count", `"waits_for":"signal","jobs":3`); strings.Contains(body, "secret") {
			t.Errorf("a viewer without Bodies sees %s", body)
		}
		viewer.want(403, "GET jobs/count?waits_for=signal+secret-a")
		viewer.want(403, "GET jobs/count?label=a=b")
		c.want(400, "GET jobs/count?limit=1")

		c.want(400, `POST job/signal {"id":"secret-0","name":"secret-a","value":"yes","check":true}`, "must be true or false")
		blind := client{t, Handler(n, Config{Enable: optInActions(), Authorize: func(_ *http.Request, a Action) error {
			if a == Bodies {
				return errors.New("no customer data")
			}
			return nil
		}})}
		blind.want(403, `POST job/signal {"id":"secret-0","name":"secret-a","value":"yes","check":true}`, "no customer data")
		if j, err := jobs.Get(t.Context(), n, "secret-0"); err != nil || j.WaitsFor == "" || j.Error != "" {
			t.Errorf("after a refused signal, got %+v, %v", j, err)
		}
		c.want(200, `POST job/signal {"id":"secret-0","name":"secret-a","value":true,"check":true}`)
		time.Sleep(5 * time.Second)
		viewer.want(200, "GET state", `"suspended":2`)
	})
}

// A slow network stands in for a large bucket: the count takes several slices.
func TestSuspendedJobsAreCountedInSlices(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n, viewer := c.Node("a", handleApprovals), c.Node("viewer", nil)
		const total = 356
		for i := range total {
			must(t, jobs.Start(t.Context(), n, fmt.Sprint(i), cluster.Any(), export{"approval"}))
		}
		time.Sleep(time.Minute)
		c.SetLatency(20 * time.Millisecond)
		i, began, counted := Inspect(viewer), time.Now(), 0
		for range 120 {
			s, err := i.State(t.Context())
			must(t, err)
			got := s.Kinds["export"].Suspended
			if got < counted || !s.SuspendedPartial && got != total {
				t.Fatalf("after %d, got %d with SuspendedPartial %v", counted, got, s.SuspendedPartial)
			}
			if !s.SuspendedPartial && counted < total && time.Since(began) < restFactor*countSlice {
				t.Errorf("the count took %v, so it did not rest", time.Since(began))
			}
			counted = got
			time.Sleep(time.Second)
		}
		if counted != total {
			t.Errorf("counted %d jobs, want %d", counted, total)
		}
	})
}

func TestKindShowsItsLastErrorOnlyWithBodies(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[export]) error { return fmt.Errorf("no %s", m.Body.Text) })
		})
		must(t, n.Send(t.Context(), cluster.Any(), export{"secret"}, cluster.ID("secret-id")))
		time.Sleep(time.Minute)
		operatorOf(t, n).want(200, "GET kinds/export", `"failure":{"error":"no secret","message_id":"secret-id"}`)
		if body := (client{t, Handler(n, Config{})}).want(200, "GET kinds/export"); strings.Contains(body, "secret") {
			t.Errorf("a viewer without Bodies sees %s", body)
		}
	})
}

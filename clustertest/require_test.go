package clustertest_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// Config.Sends lets a producer run without its handlers.
func TestRequireSentNeedsNoHandler(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	n := c.Join(cluster.Config{Node: "api", Sends: []cluster.Message{charge{}}}, nil)
	if err := jobs.Start(t.Context(), n, "charge-7", cluster.Any(), charge{"7", 500}); err != nil {
		t.Fatal(err)
	}
	sent := clustertest.RequireSent(c, charge{Order: "7", Cents: 500})
	clustertest.RequireNotSent[remind](c)
	got.Println(sent[0].ID, sent[0].To)
	got.Want(t, "charge-7 Any()")
}

// Both cases use the same IDs, and neither sees the messages of the other.
func TestResetSeparatesCases(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(open))
	for _, wait := range []time.Duration{time.Hour, 48 * time.Hour} {
		c.Reset()
		if err := n.Send(t.Context(), cluster.Any(), place{"7"}); err != nil {
			t.Fatal(err)
		}
		c.Advance(wait)
		got.Println(len(clustertest.Handled[charge](c)), "charged,", len(clustertest.Handled[remind](c)), "reminded")
	}
	got.Want(t,
		"1 charged, 0 reminded",
		"1 charged, 1 reminded",
	)
}

func TestRequireSent(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	inner := &fake{ctx: t.Context()}
	defer inner.end()
	c := clustertest.New(inner)
	n := c.Node("a", shop(open))
	send(t, n, cluster.Any(), remind{"1"})
	send(t, n, cluster.Any(), remind{"2"}, cluster.After(time.Hour))
	for failure, assert := range map[string]func(){
		"":                           func() { clustertest.RequireSent(c, remind{"2"}, remind{"1"}) },
		"want [{Order:1}]":           func() { clustertest.RequireSent(c, remind{"1"}) },
		"want [{Order:1} {Order:1}]": func() { clustertest.RequireSent(c, remind{"1"}, remind{"1"}) },
		"got [], want [{Order:1}]":   func() { clustertest.RequireSent(c, place{"1"}) },
		"Any()], want exactly one":   func() { clustertest.RequireSent[remind](c) },
		"got [], want exactly one":   func() { clustertest.RequireSent[place](c) },
		"want none":                  func() { clustertest.RequireNotSent[remind](c) },
		"call sqltx.New":             func() { clustertest.RequireNotSentTx[remind](c, nil) },
	} {
		inner.log = ""
		var test sync.WaitGroup
		test.Go(assert)
		test.Wait()
		if !strings.Contains(inner.log, failure) || failure == "" && inner.log != "" {
			t.Errorf("the assertion says %q, want %q", inner.log, failure)
		}
	}
}

func TestResetLeavesNothing(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	ctx, c := t.Context(), clustertest.New(t)
	later := cluster.RetryAfter(time.Hour, errors.New("closed"))
	n := c.Join(cluster.Config{Node: "a", Sends: []cluster.Message{report{}}}, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[place]) (int, error) {
			if m.Body.Order == "" {
				return 0, cluster.Permanent(errors.New("no order"))
			}
			return 0, jobs.Sleep(ctx, "wait", time.Hour)
		})
		cluster.Handle(n, func(context.Context, *cluster.Msg[charge]) error { return later })
		cluster.Subscribe(n, "mail", func(context.Context, *cluster.Msg[remind]) error { return later })
	})
	for range 2 {
		for id, m := range map[string]cluster.Message{"sleeps": place{"7"}, "fails": place{}, "queued": report{}} {
			if err := jobs.Start(ctx, n, id, cluster.Any(), m, jobs.FailIfExists()); err != nil {
				t.Fatal(err)
			}
		}
		send(t, n, cluster.Subscribers(), remind{}, cluster.ID("event"))
		send(t, n, cluster.Any(), charge{}, cluster.ID("retried"))
		c.Settle()
		send(t, n, cluster.Key("k"), charge{}, cluster.ID("keyed"))
		natstest.Eventually(t, "the key backs off", func() bool { return len(clustertest.Failed[charge](c)) == 2 })
		clustertest.RequireSent(c, place{"7"}, place{})
		c.Reset()
		c.Advance(2 * time.Hour)
		clustertest.RequireNotSent[place](c)
		want(t, "jobs", clustertest.Handled[place](c))
		want(t, "messages", clustertest.Failed[charge](c))
		want(t, "events", clustertest.Failed[remind](c))
		want(t, "dead letters", c.DeadLetters())
		page, listed := jobs.List(ctx, n, jobs.Filter{})
		queued, counted := n.Queued().Count(ctx, cluster.QueuedFilter{})
		if err := errors.Join(listed, counted); len(page.Jobs)+queued > 0 || err != nil {
			t.Fatalf("%d messages and the jobs %v are left (%v)", queued, page.Jobs, err)
		}
	}
}

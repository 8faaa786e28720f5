package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type (
	email   struct{ To string }
	export  struct{}
	report  struct{}
	price   struct{}
	ordered struct{}
)

func (email) Kind() string   { return "email" }
func (export) Kind() string  { return "export" }
func (report) Kind() string  { return "report" }
func (price) Kind() string   { return "price" }
func (price) Returns(int)    {}
func (ordered) Kind() string { return "order.placed" }

// tally records the runs of handlers.
type tally struct {
	mu            sync.Mutex
	names         []string
	running, peak int
}

func (r *tally) run(name string, took time.Duration) {
	r.mu.Lock()
	r.names, r.running = append(r.names, name), r.running+1
	r.peak = max(r.peak, r.running)
	r.mu.Unlock()
	time.Sleep(took) // The handler works.
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
}

func (r *tally) count(name string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ran := range r.names {
		if ran == name {
			n++
		}
	}
	return n
}

func TestSendBeforeTheFirstWorker(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		ctx := t.Context()
		web := c.Join(cluster.Config{Node: "web", Sends: []cluster.Message{email{}, export{}}}, func(*cluster.Node) {})
		for name, to := range map[string]cluster.Target{
			"any": cluster.Any(), "key": cluster.Key("k"), "lane": cluster.Lane("l"), "all": cluster.All(),
			"first": cluster.To("first"), "second": cluster.To("second"), "selector": cluster.Any(cluster.Where("zone=b")),
		} {
			check(t, web.Send(ctx, to, email{name}, cluster.ID("1"+name)))
			if err := web.Send(ctx, to, email{name}, cluster.ID("1"+name)); !errors.Is(err, cluster.ErrDuplicate) {
				t.Errorf("%s: a repeated send returns %v", name, err)
			}
			check(t, web.Send(ctx, to, email{name + " later"}, cluster.After(time.Minute)))
		}
		check(t, web.SendBatch(ctx, cluster.To("first"), []cluster.Message{email{"batch"}}))
		check(t, jobs.Start(ctx, web, "any", cluster.Any(), export{}), jobs.Start(ctx, web, "second", cluster.To("second"), export{}))

		err := web.Send(ctx, cluster.Any(), report{})
		if !errors.Is(err, cluster.ErrNoHandler) || !strings.Contains(err.Error(), "Config.Sends") {
			t.Errorf("a kind that is not declared: %v", err)
		}
		if err := web.Send(ctx, cluster.Any(), email{}, cluster.AtMostOnce()); !errors.Is(err, cluster.ErrNoHandler) {
			t.Errorf("a message that is not stored: %v", err)
		}
		c.Advance(2 * time.Minute)
		checks, err := dashboard.Inspect(web).Doctor(ctx)
		check(t, err)
		if !slices.ContainsFunc(checks.Checks, func(c dashboard.Check) bool {
			return c.Level == "bad" && strings.Contains(c.Name+c.Title+c.Found, "No node handles email")
		}) {
			t.Errorf("the doctor reports %+v", checks.Checks)
		}

		var ran tally
		register := func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[email]) error {
				ran.run(m.Body.To+" on "+n.ID(), 0)
				return nil
			})
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[export]) (string, error) {
				ran.run("job "+m.ID+" on "+n.ID(), 0)
				return "", nil
			})
		}
		c.Node("first", register)
		c.Advance(3 * time.Minute)
		c.Join(cluster.Config{Node: "second", Metadata: map[string]string{"zone": "b"}}, register)
		c.Advance(time.Minute)
		want := []string{"batch on first", "job any on first", "job second on second"}
		for name, node := range map[string]string{
			"any": "first", "key": "first", "lane": "first", "all": "first", "first": "first", "second": "second", "selector": "second",
		} {
			want = append(want, name+" on "+node, name+" later on "+node)
		}
		ran.mu.Lock()
		defer ran.mu.Unlock()
		if got, want := slices.Sorted(slices.Values(ran.names)), slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
			t.Errorf("ran\n%q, want\n%q", got, want)
		}
	})
}

// A long backlog of one kind takes the whole limit, and yields part of it to every other path.
func TestSharedLimitCoversEveryPath(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		const slots, backlog, each = 4, 400, 5
		ctx, db := t.Context(), cluster.SharedLimit("db", slots)
		var ran tally
		n := c.Node("worker", func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[email]) error {
				ran.run(m.Body.To, 1030*time.Millisecond)
				return nil
			}, db)
			cluster.Handle(n, func(context.Context, *cluster.Msg[report]) error { ran.run("lane", time.Second); return nil },
				db, cluster.RateLimit(100, time.Second))
			jobs.Handle(n, func(context.Context, *cluster.Msg[export]) (int, error) { ran.run("job", time.Second); return 0, nil }, db)
			cluster.HandleCall(n, func(context.Context, *cluster.Msg[price]) (int, error) { ran.run("call", time.Second); return 0, nil }, db)
			cluster.Subscribe(n, "mail", func(context.Context, *cluster.Msg[ordered]) error { ran.run("event", time.Second); return nil }, db)
		})
		check(t, n.SendBatch(ctx, cluster.Any(), slices.Repeat([]cluster.Message{email{"backlog"}}, backlog)))
		time.Sleep(500 * time.Millisecond) // The backlog starts, and nothing finishes.
		if got := ran.count("backlog"); got != slots {
			t.Errorf("one kind alone runs %d handlers, want %d", got, slots)
		}
		for i := range each {
			_, err := cluster.Call(ctx, n, cluster.Any(), price{})
			check(t, err, n.Send(ctx, cluster.Key(fmt.Sprint(i)), email{"key"}), n.Send(ctx, cluster.To("worker"), email{"mail"}),
				n.Send(ctx, cluster.Any(), email{"cast"}, cluster.AtMostOnce()), n.Send(ctx, cluster.Lane("l"), report{}),
				n.Publish(ctx, ordered{}), jobs.Start(ctx, n, fmt.Sprint(i), cluster.Any(), export{}))
		}
		time.Sleep(30 * time.Second) // The backlog alone needs more than 100 s.
		for _, path := range []string{"call", "key", "mail", "cast", "lane", "event", "job"} {
			if got := ran.count(path); got != each {
				t.Errorf("%s: %d of %d have run beside the backlog", path, got, each)
			}
		}

		// The node holds no more of the backlog than it can start, and hands it over when it leaves.
		check(t, n.Leave(ctx))
		ran.mu.Lock()
		peak := ran.peak
		ran.mu.Unlock()
		c.Node("next", func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[email]) error { ran.run(m.Body.To, 0); return nil })
		})
		c.Advance(5 * time.Second)
		if got := ran.count("backlog"); got != backlog || peak != slots {
			t.Errorf("%d of %d messages have run, and at most %d at a time, want %d", got, backlog, peak, slots)
		}
	})
}

func TestSharedLimitMustAgree(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		c.Node("worker", func(n *cluster.Node) {
			cluster.Handle(n, func(context.Context, *cluster.Msg[email]) error { return nil }, cluster.SharedLimit("db", 4))
			for want, option := range map[string]cluster.HandleOption{
				"same number": cluster.SharedLimit("db", 5), "1 or more": cluster.SharedLimit("api", 0), "a name": cluster.SharedLimit("", 1),
				"no SharedLimit": cluster.Weight(2), "weight of report is -1": cluster.Weight(-1),
			} {
				func() {
					defer func() {
						if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
							t.Errorf("the panic is %q, want %q", got, want)
						}
					}()
					cluster.Handle(n, func(context.Context, *cluster.Msg[report]) error { return nil }, option)
				}()
			}
		})
	})
}

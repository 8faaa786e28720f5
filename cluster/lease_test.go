package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/lifeline"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const defaultLease = 12 * time.Second

type leasedWork struct{}

func (leasedWork) Kind() string { return "leased.work" }

// relay is one piece of work whose first run lasts until its context is canceled.
type relay struct {
	first, second chan string // the nodes of the runs

	mu          sync.Mutex
	previous    context.Context
	hasOverlaps bool
}

func (r *relay) run(ctx context.Context, node string) error {
	r.mu.Lock()
	previous := r.previous
	if previous == nil {
		r.previous = ctx
	}
	r.hasOverlaps = r.hasOverlaps || previous != nil && previous.Err() == nil
	r.mu.Unlock()
	started := r.first
	if previous != nil {
		started = r.second
	}
	select {
	case started <- node:
	default:
	}
	if previous == nil {
		<-ctx.Done()
	}
	return ctx.Err()
}

// leasedCase is a way of running a relay.
type leasedCase struct {
	isExclusive bool
	register    func(*cluster.Node, *relay)
	start       func(context.Context, *cluster.Node) error
}

func listLeasedCases() map[string]leasedCase {
	handle := func(opts ...cluster.HandleOption) func(*cluster.Node, *relay) {
		return func(n *cluster.Node, r *relay) {
			cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[leasedWork]) error { return r.run(ctx, n.ID()) }, opts...)
		}
	}
	handleJob := func(n *cluster.Node, r *relay) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[leasedWork]) (int, error) { return 0, r.run(ctx, n.ID()) })
	}
	send := func(to cluster.Target) func(context.Context, *cluster.Node) error {
		return func(ctx context.Context, n *cluster.Node) error { return n.Send(ctx, to, leasedWork{}) }
	}
	startJob := func(opts ...cluster.SendOption) func(context.Context, *cluster.Node) error {
		return func(ctx context.Context, n *cluster.Node) error {
			return jobs.Start(ctx, n, "id", cluster.Any(), leasedWork{}, opts...)
		}
	}
	nothing := func(context.Context, *cluster.Node) error { return nil }
	return map[string]leasedCase{
		"work queue":    {false, handle(), send(cluster.Any())},
		"job":           {false, handleJob, startJob()},
		"key":           {true, handle(), send(cluster.Key("k"))},
		"cluster limit": {true, handle(cluster.ClusterLimit(1)), send(cluster.Any())},
		"lane":          {true, handle(cluster.PerLane(nil)), send(cluster.Any())},
		"coalesced job": {true, handleJob, startJob(jobs.Coalesce())},
		"event": {true, func(n *cluster.Node, r *relay) {
			cluster.Subscribe(n, "group", func(ctx context.Context, _ *cluster.Msg[leasedWork]) error { return r.run(ctx, n.ID()) })
		}, func(ctx context.Context, n *cluster.Node) error { return n.Publish(ctx, leasedWork{}) }},
		"leader": {true, func(n *cluster.Node, r *relay) {
			cluster.Lead(n, "name", func(ctx context.Context, _ cluster.Term) error { return r.run(ctx, n.ID()) })
		}, nothing},
	}
}

// A node loses its connection while it runs the work, and may be restarted meanwhile. Nothing proves that it has stopped.
func TestOnlyExclusiveWorkWaitsForTheLease(t *testing.T) {
	natstest.Heavy(t)
	for name, work := range listLeasedCases() {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/restarts=%v", name, restarts), func(t *testing.T) {
				clustertest.FakeTime(t, func(t *testing.T) { failOver(t, work, restarts) })
			})
		}
	}
}

func failOver(t *testing.T, work leasedCase, restarts bool) {
	c, r := clustertest.New(t), &relay{first: make(chan string, 1), second: make(chan string, 1)}
	register := func(n *cluster.Node) { work.register(n, r) }
	sender := c.Node("sender", nil)
	c.Node("a", register)
	c.Node("b", register)
	if err := work.start(t.Context(), sender); err != nil {
		t.Fatal(err)
	}
	victim := <-r.first
	time.Sleep(3 * time.Second) // A job records that it is running.
	c.Cut(victim)
	begin := time.Now()
	if restarts {
		var restart sync.WaitGroup
		defer restart.Wait()
		restart.Go(func() { c.Node(victim, register) }) // It returns only when the lease is over.
	}
	select {
	case <-r.second:
	case <-time.After(time.Minute):
		t.Fatal("the work has not failed over")
	}
	took := time.Since(begin)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !work.isExclusive && took > 2*time.Second, took > defaultLease+3*time.Second:
		t.Errorf("the work has failed over after %v", took)
	case work.isExclusive && r.hasOverlaps:
		t.Errorf("the second run has begun after %v, beside the first", took)
	}
}

// The dispatchers must not take a short disconnect for a crash either.
func TestExclusiveWorkOutlastsAShortDisconnect(t *testing.T) {
	natstest.Heavy(t)
	for name, work := range listLeasedCases() {
		if !work.isExclusive {
			continue
		}
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				c, r := clustertest.New(t), &relay{first: make(chan string, 1), second: make(chan string, 1)}
				register := func(n *cluster.Node) { work.register(n, r) }
				a := c.Node("a", register)
				c.Node("b", register)
				if err := work.start(t.Context(), a); err != nil {
					t.Fatal(err)
				}
				victim := <-r.first
				c.Node("c", register) // Some dispatchers move, and ask the workers what they are running.
				c.Cut(victim)
				time.Sleep(8 * time.Second)
				c.Heal(victim)
				time.Sleep(20 * time.Second)
				r.mu.Lock()
				defer r.mu.Unlock()
				if len(r.second) > 0 || r.previous.Err() != nil {
					t.Errorf("the first run has the error %v, and %d other has begun", r.previous.Err(), len(r.second))
				}
			})
		})
	}
}

func TestUnresponsiveMemberIsUnreadyButKeepsItsTasks(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, called := clustertest.New(t), make(chan bool, 1)
		register := func(n *cluster.Node) {
			n.HandleRaw("ask", func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				if string(m.Body.Data) == "slowly" {
					called <- true
					<-ctx.Done()
				}
				return cluster.Raw{}, nil
			})
			tasks := cluster.Spread(n, "tasks", func(ctx context.Context, _ string, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			})
			_ = tasks.Set(nil)
		}
		a, b := c.Node("a", register), c.Node("b", register)
		key := "0"
		for owner, _ := a.View().Owner("tasks", key); owner.ID != "b"; owner, _ = a.View().Owner("tasks", key) {
			key += "0"
		}
		go func() {
			<-called
			c.Cut("b")
		}()
		begin := time.Now()
		_, err := a.CallRaw(t.Context(), cluster.To("b"), cluster.Raw{Name: "ask", Data: []byte("slowly")})
		if took := time.Since(begin); !errors.Is(err, cluster.ErrUnknown) || took > 2*time.Second {
			t.Errorf("the call has failed after %v with %v", took, err)
		}
		if m, _ := a.View().Member("b"); !m.Unready || m.State != cluster.Online || b.Self().Unready {
			t.Errorf("the member is %+v, and sees itself as %+v", m, b.Self())
		}
		for group, want := range map[string]string{"tasks": "b", "ask": "a", "": "a"} {
			if owner, _ := a.View().Owner(group, key); owner.ID != want {
				t.Errorf("the owner in the group %q is %s, want %s", group, owner.ID, want)
			}
		}
		c.Heal("b")
		c.Settle()
		if m, _ := a.View().Member("b"); m.Unready || m.Incarnation != b.Self().Incarnation || m.Previous != nil {
			t.Errorf("after its return, the member is %+v", m)
		}
	})
}

func TestMailOfAReplacedProcessWaitsForItsLease(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, r := clustertest.New(t), &relay{first: make(chan string, 1), second: make(chan string, 1)}
		register := func(n *cluster.Node) { listLeasedCases()["key"].register(n, r) }
		if err := c.Node("a", register).Send(t.Context(), cluster.To("a"), leasedWork{}); err != nil {
			t.Fatal(err)
		}
		<-r.first
		c.Cut("a")
		begin := time.Now()
		var restart sync.WaitGroup
		defer restart.Wait()
		restart.Go(func() { c.Node("a", register) })
		<-r.second
		if took := time.Since(begin); took < defaultLease || took > defaultLease+2*time.Second {
			t.Errorf("the mail has run again after %v", took)
		}
	})
}

// The tick fails over before the lock that its first run holds.
func TestTickOfASuspectedHolderIsNotSkipped(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, r := clustertest.New(t), &relay{first: make(chan string, 1), second: make(chan string, 1)}
		register := func(n *cluster.Node) { listLeasedCases()["key"].register(n, r) }
		a := c.Node("a", register)
		c.Node("b", register)
		if err := a.Schedule(t.Context(), "tick", "@every 40s", leasedWork{}, cluster.SkipIfBusy()); err != nil {
			t.Fatal(err)
		}
		c.Cut(<-r.first)
		begin := time.Now()
		<-r.second
		if took := time.Since(begin); took < defaultLease || took > defaultLease+3*time.Second {
			t.Errorf("the next run has begun after %v", took)
		}
	})
}

func TestGeneratedPermissionsAllowAProofOfExit(t *testing.T) {
	t.Parallel()
	grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	server := natstest.Start(t, natstest.ConfigText(
		fmt.Sprintf("accounts { app { jetstream: enabled, users: [{user: node, password: n, %s}] } }", grants)))
	dial := func() *nats.Conn { return natstest.Dial(t, server.URL(), nats.UserInfo("node", "n")) }
	line, err := lifeline.Open(t.Context(), dial())
	if err != nil {
		t.Fatal(err)
	}

	// A close proves nothing while the server is still replying to the login.
	monitor := dial()
	natstest.Eventually(t, "the lifeline is idle", func() bool {
		reply, err := monitor.Request(wire.ConnectionsSubject, fmt.Appendf(nil, `{"cid":%d}`, line.ID.Primary), time.Second)
		return err == nil && strings.Contains(string(reply.Data), `"pending_bytes":0`)
	})

	line.Release()
	natstest.Eventually(t, "the exit is proven", func() bool { return lifeline.IsReleased(t.Context(), monitor, line.ID) })
}

// NATS redelivers a message 15 s after its node has fallen silent, and that node acknowledges it when it returns.
func TestClusterLimitHoldsAcrossARedelivery(t *testing.T) {
	natstest.Heavy(t)
	for name, tt := range map[string]struct{ lease, cut time.Duration }{
		"late ack":   {defaultLease, 20 * time.Second},
		"long lease": {time.Minute, 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				var running, runs atomic.Int32
				started := make(chan string, 100)
				register := func(n *cluster.Node) {
					cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[leasedWork]) error {
						defer running.Add(-1)
						if running.Add(1) > 1 {
							t.Errorf("run %d has begun beside another", runs.Load()+1)
						}
						runs.Add(1)
						started <- n.ID()
						natsio.Sleep(ctx, 40*time.Second)
						return nil
					}, cluster.ClusterLimit(1))
				}
				c := clustertest.New(t)
				sender := c.Node("sender", nil)
				for _, id := range []string{"a", "b", "c"} {
					c.Join(cluster.Config{Node: id, Lease: tt.lease}, register)
				}
				for range 3 {
					if err := sender.Send(t.Context(), cluster.Any(), leasedWork{}); err != nil {
						t.Fatal(err)
					}
				}
				victim := <-started
				c.Cut(victim)
				time.Sleep(tt.cut)
				c.Heal(victim)
				time.Sleep(3 * time.Minute)
				if runs.Load() < 3 || running.Load() > 0 {
					t.Errorf("%d runs have begun, and %d have not finished", runs.Load(), running.Load())
				}
			})
		})
	}
}

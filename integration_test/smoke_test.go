package integration_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type (
	smokeTask     struct{ Takes time.Duration }
	smokeCall     struct{}
	smokeJob      struct{ N int }
	smokeWorkflow struct{}
)

func (smokeTask) Kind() string     { return "task" }
func (smokeCall) Kind() string     { return "call" }
func (smokeCall) Returns(string)   {}
func (smokeJob) Kind() string      { return "job" }
func (smokeWorkflow) Kind() string { return "workflow" }

// TestSmoke shows in the quick tier that the main features work end to end. It uses only the public API and an embedded
// server, in fake time.
func TestSmoke(t *testing.T) {
	for name, check := range map[string]func(*smokeCluster){
		"send":      (*smokeCluster).checkSend,
		"broadcast": (*smokeCluster).checkBroadcast,
		"call":      (*smokeCluster).checkCall,
		"failover":  (*smokeCluster).checkFailover,
		"job":       (*smokeCluster).checkJob,
		"workflow":  (*smokeCluster).checkWorkflow,
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) { check(startSmokeCluster(t)) })
		})
	}
}

// smokeCluster has a client and the workers a and b.
type smokeCluster struct {
	t       *testing.T
	ctx     context.Context
	client  *cluster.Node
	workers map[string]*cluster.Node
	runs    chan string // the ID of each worker that starts a task or a step
}

func startSmokeCluster(t *testing.T) *smokeCluster {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	c := &smokeCluster{t: t, ctx: ctx, runs: make(chan string, 100)}
	srv, err := embedded.Start(ctx, embedded.Config{})
	c.must(err)
	t.Cleanup(func() { c.must(srv.Close()) })
	join := func(id string, register func(*cluster.Node)) *cluster.Node {
		nc, err := srv.Dial(ctx)
		c.must(err)
		n, err := cluster.New(nc, cluster.Config{Cluster: "smoke", Node: id})
		c.must(err)
		t.Cleanup(func() { _ = n.Close() }) // A crashed node reports its lost connection.
		register(n)
		c.must(n.Join(ctx))
		return n
	}
	c.workers = map[string]*cluster.Node{"a": join("a", c.registerHandlers), "b": join("b", c.registerHandlers)}
	c.client = join("client", func(*cluster.Node) {})
	c.waitForMembership("a", true)
	c.waitForMembership("b", true)
	return c
}

func (c *smokeCluster) registerHandlers(n *cluster.Node) {
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[smokeTask]) error {
		c.runs <- n.ID()
		select {
		case <-time.After(m.Body.Takes):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[smokeCall]) (string, error) { return n.ID(), nil })
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[smokeJob]) (int, error) { return 2 * m.Body.N, nil })
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[smokeWorkflow]) (int, error) {
		price, err := jobs.Step(ctx, "price", func(context.Context) (int, error) {
			c.runs <- n.ID()
			return 40, nil
		})
		if err != nil {
			return 0, err
		}
		tip, err := jobs.AwaitSignal[int](ctx, "tip", time.Hour)
		return price + tip, err
	})
}

func (c *smokeCluster) checkSend() {
	c.must(c.client.Send(c.ctx, cluster.To("b"), smokeTask{}))
	c.expectRuns("b")
}

func (c *smokeCluster) checkBroadcast() {
	c.must(c.client.Broadcast(c.ctx, smokeTask{}))
	c.expectRuns("a", "b")
}

func (c *smokeCluster) checkCall() {
	if id, err := cluster.Call(c.ctx, c.client, cluster.To("a"), smokeCall{}); id != "a" || err != nil {
		c.t.Errorf("the reply is %q, %v; want a", id, err)
	}
}

func (c *smokeCluster) checkFailover() {
	c.must(c.client.Send(c.ctx, cluster.Any(), smokeTask{Takes: time.Second}))
	crashed := c.waitForRun()
	c.workers[crashed].Conn().Close()
	c.waitForMembership(crashed, false)
	c.expectRuns(map[string]string{"a": "b", "b": "a"}[crashed])
}

func (c *smokeCluster) checkJob() {
	c.must(jobs.Start(c.ctx, c.client, "1", cluster.Any(), smokeJob{N: 21}))
	c.expectResult("1", 42)
}

func (c *smokeCluster) checkWorkflow() {
	c.must(jobs.Start(c.ctx, c.client, "1", cluster.Any(), smokeWorkflow{}))
	c.waitForRun()
	c.expectRuns() // Meanwhile the workflow suspends.
	c.must(jobs.Signal(c.ctx, c.client, "1", "tip", 2))
	c.expectResult("1", 42)
	c.expectRuns() // The resumed workflow must not repeat its step.
}

func (c *smokeCluster) waitForMembership(id string, want bool) {
	c.t.Helper()
	c.must(c.client.Wait(c.ctx, func(v cluster.View) bool {
		m, ok := v.Member(id)
		return (ok && m.State == cluster.Online) == want
	}))
}

func (c *smokeCluster) waitForRun() string {
	c.t.Helper()
	natstest.Eventually(c.t, "a worker runs the message", func() bool { return len(c.runs) > 0 })
	return <-c.runs
}

// expectRuns checks which workers start a run within five seconds.
func (c *smokeCluster) expectRuns(want ...string) {
	c.t.Helper()
	time.Sleep(5 * time.Second) // This fake time lets a duplicate show.
	var got []string
	for len(c.runs) > 0 {
		got = append(got, <-c.runs)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Errorf("the workers %v ran the message, want %v", got, want)
	}
}

func (c *smokeCluster) expectResult(id string, want int) {
	c.t.Helper()
	if got, err := jobs.Result[int](c.ctx, c.client, id); got != want || err != nil {
		c.t.Errorf("the result is %d, %v; want %d", got, err, want)
	}
}

func (c *smokeCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

//go:build long

package released_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// crowd sends orders to processes of testdata/crowd, each of which has 20 nodes.
type crowd struct {
	t       *testing.T
	url     string
	sender  *cluster.Node
	running []*process
	all     []*process
	sentAt  map[string]time.Time
	turns   atomic.Int32 // the announcements
}

func startCrowd(t *testing.T) *crowd {
	c := &crowd{t: t, url: natstest.StartCluster(t, 3).URL(), sentAt: map[string]time.Time{}}
	nc := natstest.Dial(t, c.url)
	c.sender = must(t, func() (*cluster.Node, error) { return cluster.New(nc, cluster.Config{Cluster: "shop"}) })
	t.Cleanup(func() { _ = c.sender.Close() })
	if err := c.sender.Observe(bounded(t)); err != nil {
		t.Fatal(err)
	}

	_, err := nc.Subscribe(wire.Cluster("shop").HandoverSubject("*"), func(m *nats.Msg) {
		if string(m.Data) == "turn" {
			c.turns.Add(1)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *crowd) add(id string, v *version) *process {
	program := must(c.t, func() (string, error) { return v.build("testdata/crowd") })
	p := start(c.t, program, spec{ID: id, URL: c.url})
	p.await(c.t, "joined")
	c.running = append(c.running, p)
	c.all = append(c.all, p)
	return p
}

func (c *crowd) remove(p *process) {
	p.leave(c.t)
	c.running = slices.DeleteFunc(c.running, func(other *process) bool { return other == p })
}

func (c *crowd) send(orders int) (names []string) {
	var batch []cluster.Message
	for range orders {
		name := fmt.Sprint(len(c.sentAt))
		c.sentAt[name] = time.Now()
		names = append(names, name)
		batch = append(batch, cluster.Raw{Name: "order", Data: fmt.Appendf(nil, `{"Name":%q}`, name)})
	}
	if err := c.sender.SendBatch(bounded(c.t), cluster.Any(), batch); err != nil {
		c.t.Fatal(err)
	}
	return names
}

// await returns the processes that have handled some orders, and how many each.
func (c *crowd) await(names []string) (shares map[string]int) {
	c.t.Helper()
	var longestWait time.Duration
	natstest.Eventually(c.t, fmt.Sprint("the orders are handled: ", names), func() bool {
		for _, p := range c.running {
			p.take(c.t)
		}

		shares = map[string]int{}
		missing := slices.Clone(names)
		for _, p := range c.all {
			for _, e := range p.log {
				if i := slices.Index(missing, e.Text); e.What == "handled" && i >= 0 {
					missing = slices.Delete(missing, i, i+1)
					shares[p.id]++
					longestWait = max(longestWait, e.At.Sub(c.sentAt[e.Text]))
				}
			}
		}
		return len(missing) == 0
	})

	if longestWait > 5*time.Second { // A message that no node pulls would wait for a watch or a request to expire.
		natstest.Latef(c.t, "an order has waited for %v", longestWait)
	}
	return shares
}

// trickle sends single orders until the nodes take turns, and every process has had an order during them.
func (c *crowd) trickle() {
	c.t.Helper()
	c.turns.Store(0)
	hasHandled := map[string]bool{}
	for deadline := time.Now().Add(limit); len(hasHandled) < len(c.running); {
		if time.Now().After(deadline) {
			c.t.Fatalf("after %d turns, only %v have handled an order, want all processes", c.turns.Load(), hasHandled)
		}

		isInTurns := c.turns.Load() >= 5
		for id := range c.await(c.send(1)) {
			if isInTurns {
				hasHandled[id] = true
			}
		}
		time.Sleep(time.Second) // A faster pace would not be a trickle.
	}
}

// burst requires that the resting nodes of every process notice a backlog.
func (c *crowd) burst() {
	c.t.Helper()
	if shares := c.await(c.send(400)); len(shares) < len(c.running) {
		c.t.Errorf("the shares of a burst are %v, want one for each process", shares)
	}
}

// Only more than 32 nodes take turns at pulling, so no other test mixes the turns of two versions.
func TestVersionsTakeTurnsAtPulling(t *testing.T) {
	natstest.Slow(t)
	c := startCrowd(t)
	old := c.add("old", previous)
	updated := c.add("new", current)
	c.trickle()
	c.burst()

	for _, step := range []struct {
		leaving *process
		id      string
		version *version
	}{
		{updated, "rolled-back", previous},
		{old, "updated", current},
	} {
		t.Logf("%s leaves during the turns, and %s joins", step.leaving.id, step.id)
		c.trickle()
		inFlight := c.send(1)
		c.remove(step.leaving)
		c.await(append(inFlight, c.send(1)...))
		c.add(step.id, step.version)
	}
	c.trickle()
	c.burst()
}

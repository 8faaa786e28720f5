package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// polls is a cluster in fake time with a schedule that skips times. It is due every two seconds.
type polls struct {
	*clustertest.Cluster
	t     *testing.T
	begin time.Time
	sleep func(time.Duration) // in fake time
	work  func(context.Context, *cluster.Node, *cluster.Msg[note]) error
	opts  []cluster.HandleOption

	mu      sync.Mutex
	running string   // on this node
	runs    []string // the second at which each was due, and the attempt
}

func (p *polls) node(id string) *cluster.Node {
	n := p.Node(id, func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
			p.mu.Lock()
			if p.running != "" {
				p.t.Errorf("%s begins while %s runs", id, p.running)
			}
			p.running, p.runs = id, append(p.runs, fmt.Sprint(m.Sent.Sub(p.begin).Round(time.Second), "/", m.Attempt))
			p.mu.Unlock()
			defer func() {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.running = ""
			}()
			return p.work(ctx, n, m)
		}, p.opts...)
	})
	if err := n.Schedule(p.t.Context(), "poll", "*/2 * * * * *", note{}, cluster.SkipIfBusy()); err != nil {
		p.t.Fatal(err)
	}
	return n
}

// until lets time pass, and returns what has run.
func (p *polls) until(second float64) []string {
	p.sleep(time.Until(p.begin.Add(time.Duration(second * float64(time.Second)))))
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.runs)
}

func (p *polls) want(second float64, want ...string) {
	p.t.Helper()
	if runs := p.until(second); !slices.Equal(runs, want) {
		p.t.Errorf("after %v s, these have run: %v, want %v", second, runs, want)
	}
}

// fiveSeconds is a handler that takes so long, or ends early.
func fiveSeconds(ctx context.Context, n *cluster.Node, _ *cluster.Msg[note]) error {
	select {
	case <-time.After(5 * time.Second):
		return nil
	case <-n.Leaving():
		return cluster.ErrLeaving
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestSkipIfBusy(t *testing.T) {
	natstest.Heavy(t)
	for name, story := range map[string]func(*polls){
		"runs do not overlap": func(p *polls) {
			p.node("a")
			p.node("b")
			p.want(15, "2s/1", "8s/1", "14s/1")
		},
		"times do not pile up": func(p *polls) {
			p.opts = append(p.opts, cluster.ClusterLimit(1))
			n := p.node("a")
			p.node("b")
			p.want(12.5, "2s/1", "8s/1")
			if err := n.Unschedule(p.t.Context(), "poll"); err != nil {
				p.t.Error(err)
			}
			p.want(20, "2s/1", "8s/1")
		},
		"one of the times that have waited runs": func(p *polls) {
			p.work = func(context.Context, *cluster.Node, *cluster.Msg[note]) error { return nil }
			if err := p.node("a").Leave(p.t.Context()); err != nil {
				p.t.Error(err)
			}
			p.until(20.2)
			p.node("a")
			if runs := p.until(23); len(runs) != 2 || runs[1] != "22s/1" {
				p.t.Errorf("these have run: %v", runs)
			}
		},
		"a retry waits for its turn": func(p *polls) {
			p.opts = append(p.opts, cluster.Retry(cluster.RetryPolicy{Min: 3 * time.Second}))
			p.work = func(ctx context.Context, n *cluster.Node, m *cluster.Msg[note]) error {
				switch {
				case m.Attempt > 1:
					return nil
				case m.Sent.Sub(p.begin) < 3*time.Second:
					return errors.New("the partner is away")
				}
				return fiveSeconds(ctx, n, m)
			}
			p.node("a")
			p.want(11, "2s/1", "4s/1", "2s/2", "10s/1")
		},
		"an outage of NATS is no failure of a time": func(p *polls) {
			p.opts = append(p.opts, cluster.Concurrency(1))
			p.node("a")
			p.until(2.5)
			p.node("b") // it gets the next time
			p.until(4.2)
			p.Cut("a", "b")
			p.until(6.5)
			p.Heal("a", "b")
			p.want(13.5, "2s/1", "8s/1")
		},
		"a run goes on after a crash": func(p *polls) {
			p.node("a")
			p.until(2.5)
			p.node("b")
			p.Kill("a")
			p.want(7.5, "2s/1", "2s/1")
		},
		"a run goes on if its node leaves": func(p *polls) {
			a := p.node("a")
			p.until(2.5)
			p.node("b")
			if err := a.Leave(p.t.Context()); err != nil {
				p.t.Error(err)
			}
			p.want(7, "2s/1", "2s/1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				story(&polls{begin: time.Now(), sleep: time.Sleep, Cluster: clustertest.New(t), t: t, work: fiveSeconds})
			})
		})
	}
}

// The option is part of the schedule, and tests of users can let its days pass.
func TestScheduleKeepsSkipIfBusy(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	c := clustertest.New(t)
	n := c.Node("n", notes(make(chan received, 10)))
	for day, opt := range []cluster.ScheduleOption{cluster.SkipIfBusy(), cluster.SkipIfBusy(), nil} {
		if err := n.Schedule(t.Context(), "nightly", "@daily", note{}, opt); err != nil {
			t.Fatal(err)
		}
		c.Advance(24 * time.Hour)
		all, err := n.Schedules(t.Context())
		if runs := len(clustertest.Handled[note](c)); err != nil || len(all) != 1 || all[0].SkipIfBusy != (opt != nil) || runs != day+1 {
			t.Errorf("day %d: %d runs of %+v, %v", day, runs, all, err)
		}
	}
}

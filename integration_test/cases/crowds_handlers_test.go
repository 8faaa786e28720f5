package cases_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// within advances fake time until ok returns true, and reports whether that happened in time.
func within(limit time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); !ok(); time.Sleep(100 * time.Millisecond) { // Time is fake.
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func TestEverySlotCanBeBusy(t *testing.T) {
	natstest.Heavy(t)
	fillSlots(t, 1500)
}

func TestTwentyThousandHandlersRun(t *testing.T) {
	natstest.Slow(t)
	fillSlots(t, 20_000)
}

// fillSlots checks on every path that as many handlers run as the nodes have slots, or as the ClusterLimit allows.
func fillSlots(t *testing.T, slots int) {
	const nodes = 5
	limit := slots * 4 / 5
	anyNode := func(int) cluster.Target { return cluster.Any() }
	lane := func(i int) cluster.Target { return cluster.Lane(strconv.Itoa(i % 10)) }
	lanes := cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{} })
	for name, c := range map[string]struct {
		to   func(i int) cluster.Target // nil for an event
		opts []cluster.HandleOption
		want int
	}{
		"work queue":          {anyNode, nil, slots},
		"work queue, limited": {anyNode, []cluster.HandleOption{cluster.ClusterLimit(limit)}, limit},
		"lanes":               {lane, []cluster.HandleOption{lanes}, slots},
		"lanes, limited":      {lane, []cluster.HandleOption{lanes, cluster.ClusterLimit(limit)}, limit},
		"keys":                {func(i int) cluster.Target { return cluster.Key(strconv.Itoa(i)) }, nil, slots},
		"mailboxes":           {func(i int) cluster.Target { return cluster.To(fmt.Sprint("n", i%nodes)) }, nil, slots},
		"events":              {nil, nil, slots},
		"events, limited":     {nil, []cluster.HandleOption{cluster.ClusterLimit(limit)}, limit},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				var running atomic.Int64
				finish := make(chan struct{})
				defer close(finish)
				handle := func(context.Context, *cluster.Msg[note]) error {
					running.Add(1)
					<-finish
					return nil
				}
				srv := natstest.Memory(t)
				var n *cluster.Node
				for i := range nodes {
					node, err := cluster.New(srv.Dial(t), cluster.Config{Cluster: "c", Node: fmt.Sprint("n", i)})
					check(t, err)
					t.Cleanup(func() { _ = node.Close() })
					n = node
					opts := append([]cluster.HandleOption{cluster.Concurrency(slots / nodes)}, c.opts...)
					if c.to == nil {
						cluster.Subscribe(n, "g", handle, opts...)
					} else {
						cluster.Handle(n, handle, opts...)
					}
					check(t, n.Join(t.Context()))
				}
				time.Sleep(5 * time.Second) // The dispatchers settle.
				for i := range slots * 3 / 2 {
					if c.to == nil {
						check(t, n.Publish(t.Context(), note{}))
					} else {
						check(t, n.Send(t.Context(), c.to(i), note{}))
					}
				}
				start := time.Now()
				within(30*time.Second, func() bool { return running.Load() >= int64(c.want) })
				t.Logf("%d handlers run after %v", running.Load(), time.Since(start))
				time.Sleep(time.Second) // No further handler may start.
				if got := running.Load(); got != int64(c.want) {
					t.Errorf("%d handlers run, want %d", got, c.want)
				}
			})
		})
	}
}

// A message fails over in about a second, however long it has run and however many others have finished behind it.
func TestLongHandlerFailsOverQuickly(t *testing.T) {
	natstest.Heavy(t)
	for name, c := range map[string]struct{ behind, backlog int }{
		"ahead of a backlog":     {behind: 10, backlog: 50},
		"after it was moved out": {behind: 3000},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				var mu sync.Mutex
				runs := map[string]int{}
				count := func(text string) int {
					mu.Lock()
					defer mu.Unlock()
					return runs[text]
				}
				register := func(n *cluster.Node) {
					cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
						mu.Lock()
						runs[m.Body.Text]++
						mu.Unlock()
						takes := map[string]time.Duration{"long": time.Hour, "backlog": 2 * time.Second}[m.Body.Text]
						select {
						case <-time.After(takes):
						case <-ctx.Done():
						}
						return ctx.Err()
					}, cluster.Concurrency(2))
				}
				w := clustertest.New(t)
				send := func(n *cluster.Node, text string, times int) {
					for range times {
						check(t, n.Send(t.Context(), cluster.Any(), note{text}))
					}
				}
				first := w.Node("first", register)
				send(first, "long", 1)
				send(first, "short", c.behind)
				time.Sleep(90 * time.Second) // The handler counts as long-running.
				send(w.Node("second", register), "backlog", c.backlog)
				time.Sleep(time.Second) // The nodes see each other.
				if count("long") != 1 || count("short") != c.behind {
					t.Fatalf("before the crash: %d long and %d short runs", count("long"), count("short"))
				}
				w.Kill("first")
				if !within(5*time.Second, func() bool { return count("long") == 2 }) {
					t.Error("the message has not failed over")
				}
				time.Sleep(2 * time.Minute) // A forgotten backup would be due.
				if n := count("long"); n != 2 {
					natstest.Violationf(t, "the message ran %d times", n)
				}
				w.Kill("second")
			})
		})
	}
}

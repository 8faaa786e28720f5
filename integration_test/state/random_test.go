package state_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

const keys = 200

func anyKey() string { return fmt.Sprint("journal ", rand.IntN(keys)) }

// Whatever NATS servers and processes do, nothing that users were told is lost, doubled or out of order: for updates, for
// messages that change a value, for readers and for watchers.
func TestRandomFaults(t *testing.T) {
	natstest.Slow(t)
	c := natstest.StartPartitionable(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), *lasts+3*time.Minute)
	defer cancel()
	h := newHistory()
	stores, nodes := make([]*state.Store[journal], 3), make([]*cluster.Node, 3)
	for i := range stores {
		nodes[i] = join(t, c, i)
		s, err := state.Open[journal](ctx, nodes[i], "journals")
		if err != nil {
			t.Fatal(err)
		}
		stores[i] = s
	}
	workers := []*natstest.Child{startWorker(t, c.URL()), startWorker(t, c.URL()), startWorker(t, c.URL())}
	if err := nodes[0].Wait(ctx, func(v cluster.View) bool { return len(v.Handlers(entry{}.Kind())) == len(workers) }); err != nil {
		t.Fatal(err)
	}

	var using, watching sync.WaitGroup
	stop := make(chan struct{})
	again := func(do func()) {
		using.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(rand.IntN(20)) * time.Millisecond):
					do()
				}
			}
		})
	}
	for i := range 9 {
		s, n, number := stores[i%3], nodes[i%3], 0
		updater, sender := fmt.Sprint("updater ", i), fmt.Sprint("sender ", i)
		again(func() {
			number++
			key := anyKey()
			before := h.begin(key)
			j, err := s.Update(ctx, key, add(textOf(updater, number)))
			if h.wrote(key, updater, number, err); err == nil {
				h.saw(key, j, before)
			}
		})
		again(func() {
			key := anyKey()
			before := h.begin(key)
			if j, err := s.Get(ctx, key); err == nil || errors.Is(err, state.ErrNotFound) {
				h.saw(key, j, before)
			}
		})
		if i < 3 {
			sent := 0
			again(func() {
				sent++
				key := anyKey()
				h.wrote(key, sender, sent, n.Send(ctx, cluster.Key(key), entry{textOf(sender, sent)}))
			})
		}
	}
	copies := make([]map[string]journal, 6)
	for i := range copies {
		copies[i] = map[string]journal{}
		watching.Go(func() {
			for c, err := range stores[i%3].Watch(ctx) {
				if err != nil {
					t.Errorf("watcher %d: %v", i, err)
					return
				}
				if c.Key == "end" {
					return
				}
				copies[i][c.Key] = c.Value
				h.watched(c.Key, c.Value)
				if i > 3 && rand.IntN(100) == 0 {
					time.Sleep(time.Duration(rand.IntN(2000)) * time.Millisecond) // This simulates a slow watcher.
				}
			}
			t.Errorf("watcher %d ends early", i)
		})
	}
	fail(ctx, t, c, workers)
	close(stop)
	using.Wait()

	check := func() (map[string]journal, []string) {
		final, err := stores[0].All(ctx)
		if err != nil {
			t.Error(err)
		}
		return final, h.check(final)
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) { // Messages are still in flight.
		if _, complaints := check(); len(complaints) == 0 {
			break
		}
	}
	for _, w := range workers {
		w.Kill()
	}
	final, complaints := check()
	for _, c := range complaints[:min(len(complaints), 20)] {
		natstest.Violationf(t, "%s", c)
	}
	if _, err := stores[0].Update(ctx, "end", add("")); err != nil {
		t.Error(err)
	}
	watching.Wait()
	for i, memory := range copies {
		if !reflect.DeepEqual(memory, final) {
			t.Errorf("watcher %d has other values", i)
		}
	}
	told := map[string]int{}
	for _, l := range h.lines {
		switch {
		case l.err == nil:
			told["stored"]++
		case errors.Is(l.err, cluster.ErrUnknown):
			told["unknown"]++
		default:
			told["refused"]++
		}
	}
	t.Logf("%d lines %v, seen %d times", len(h.lines), told, len(h.seen))
}

// join makes a node that prefers one of the servers.
func join(t *testing.T, c *natstest.Cluster, i int) *cluster.Node {
	t.Helper()
	urls := strings.Split(c.URL(), ",")
	nc, err := cluster.Dial(t.Context(), strings.Join(slices.Concat(urls[i:], urls[:i]), ","), nats.DontRandomize())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: fmt.Sprint("n", i)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

// fail kills or stops one server or process after the other, partitions the servers, or forces a leader election.
func fail(ctx context.Context, t *testing.T, c *natstest.Cluster, workers []*natstest.Child) {
	t.Helper()
	random := rand.New(rand.NewPCG(natstest.Seed(), 0))
	upTo := func(most time.Duration) { time.Sleep(time.Duration(random.Int64N(int64(most)))) } // Faults occur at random times.
	operator := natstest.Dial(t, c.URL())
	count := map[string]int{}
	for end := time.Now().Add(*lasts); time.Now().Before(end); upTo(4 * time.Second) {
		s, i := c.Servers[random.IntN(len(c.Servers))], random.IntN(len(workers))
		faults := []string{"kill a server", "stop a server", "partition", "elect", "kill a worker", "stop a worker"}
		what := faults[random.IntN(len(faults))]
		count[what]++
		switch what {
		case "kill a server":
			s.Kill()
			upTo(3 * time.Second)
			s.Restart(t)
		case "stop a server":
			s.Pause()
			upTo(6 * time.Second)
			s.Resume()
		case "partition":
			heal := c.Partition(s, random.IntN(2) == 0)
			upTo(15 * time.Second) // The other servers elect a leader after 4 to 9 s, and stale reads begin then.
			heal()
			s.WaitReady(t)
		case "elect":
			limited, cancel := context.WithTimeout(ctx, time.Second)
			_, _ = operator.RequestWithContext(limited, "$JS.API.STREAM.LEADER.STEPDOWN.KV_catga-state_test_journals", nil) // there may be none
			cancel()
		case "kill a worker":
			workers[i].Kill()
			upTo(time.Second)
			workers[i] = startWorker(t, c.URL())
		case "stop a worker":
			if runtime.GOOS != "windows" {
				workers[i].Pause()
				upTo(9 * time.Second) // the others take its work after 4 to 6 s
				workers[i].Resume()
			}
		}
	}
	t.Log(count)
}

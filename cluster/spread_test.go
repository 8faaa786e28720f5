package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// scrapers is a cluster with the spread "scrape". It fails the test if two runs of a key overlap, or a token falls.
type scrapers struct {
	*clustertest.Cluster
	t     *testing.T
	tasks map[string]*cluster.Tasks

	mu      sync.Mutex
	running map[string]bool
	fences  map[string]uint64
}

func newScrapers(t *testing.T) *scrapers {
	return &scrapers{
		Cluster: clustertest.New(t), t: t,
		tasks: map[string]*cluster.Tasks{}, running: map[string]bool{}, fences: map[string]uint64{},
	}
}

// join starts a node, which takes part unless keys is nil.
func (s *scrapers) join(cfg cluster.Config, keys []string) *cluster.Node {
	return s.Join(cfg, func(n *cluster.Node) {
		s.tasks[cfg.Node] = cluster.Spread(n, "scrape", s.scrape)
		if keys != nil {
			s.set(keys, cfg.Node)
		}
	})
}

func (s *scrapers) set(keys []string, nodes ...string) {
	for _, id := range nodes {
		if err := s.tasks[id].Set(keys); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *scrapers) scrape(ctx context.Context, key string, term cluster.Term) error {
	s.mu.Lock()
	if s.running[key] || term.Fence() <= s.fences[key] {
		s.t.Errorf("%q starts with token %d after %d; still running: %v", key, term.Fence(), s.fences[key], s.running[key])
	}
	s.running[key], s.fences[key] = true, term.Fence()
	s.mu.Unlock()
	<-ctx.Done()
	isHandover := errors.Is(context.Cause(ctx), context.Canceled) || errors.Is(context.Cause(ctx), cluster.ErrLeaving)
	if isHandover && s.t.Context().Err() == nil {
		time.Sleep(time.Second) // The successor must wait for this.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, key)
	return nil
}

func (s *scrapers) copyFences() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.fences)
}

// expect checks that exactly the keys run, on the given nodes, where the view of n places them.
func (s *scrapers) expect(n *cluster.Node, keys []string, nodes ...string) {
	s.t.Helper()
	s.Settle()
	got, want := s.RunningTasks("scrape"), map[string]string{}
	for _, key := range keys {
		owner, _ := n.View().Owner("scrape", key)
		want[key] = owner.ID
	}
	if used := slices.Compact(slices.Sorted(maps.Values(got))); !maps.Equal(got, want) || !slices.Equal(used, nodes) {
		s.t.Fatalf("running: %v\nwant on %v: %v", got, nodes, want)
	}
}

func listTargets(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("host %d:9100/*.>", i))
	}
	return keys
}

func TestSpreadFollowsMembersAndLists(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s, keys := newScrapers(t), listTargets(40)
		web := s.Node("web", nil)
		a := s.join(cluster.Config{Node: "a"}, keys)
		s.join(cluster.Config{Node: "b"}, keys)
		s.join(cluster.Config{Node: "c"}, nil)
		s.expect(web, keys, "a", "b")
		step := func(change func(), nodes ...string) {
			t.Helper()
			before, fences := s.RunningTasks("scrape"), s.copyFences()
			change()
			s.expect(web, keys, nodes...)
			for key, node := range s.RunningTasks("scrape") {
				if before[key] == node && s.copyFences()[key] != fences[key] {
					t.Errorf("%q has restarted, although it has stayed on %s", key, node)
				}
			}
		}
		step(func() { s.set(keys, "c") }, "a", "b", "c")
		keys = append(listTargets(50)[10:], "..", "\xff\x00\n", "=2E", ".", strings.Repeat("k", 3000))
		step(func() { s.set(slices.Concat(keys, keys), "a", "b", "c") }, "a", "b", "c")
		step(func() { s.Cut("b") }, "a", "c")
		step(func() { s.Heal("b") }, "a", "b", "c")

		s.Cut()
		time.Sleep(3 * time.Second)
		if _, ok := web.View().Owner("scrape", "key"); !ok {
			t.Error("there is no owner while NATS is down")
		}
		s.Heal()
		s.expect(web, keys, "a", "b", "c")

		step(func() { s.Kill("c") }, "a", "b")
		step(func() {
			if err := a.Leave(t.Context()); err != nil {
				t.Error(err)
			}
		}, "b")
	})
}

func TestSpreadRejectsInvalidInput(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		s := newScrapers(t)
		n := s.join(cluster.Config{Node: "a"}, []string{"kept"})
		long := listTargets(1000)
		for i := range long {
			long[i] += strings.Repeat("k", 2500)
		}
		for want, keys := range map[string][]string{
			"is empty": {"a", ""}, "too long": {strings.Repeat("k", 3001)}, "20001 keys": listTargets(20001), "shorter keys": long,
		} {
			if err := s.tasks["a"].Set(keys); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		s.expect(n, []string{"kept"}, "a")

		other, err := cluster.New(n.Conn(), cluster.Config{Cluster: n.Cluster()})
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		cluster.Spread(other, "whoami", s.scrape)
		for want, register := range map[string]func(){
			"twice":    func() { cluster.Spread(other, "whoami", s.scrape) },
			"syntax":   func() { cluster.Spread(other, "", s.scrape) },
			"is nil":   func() { cluster.Spread(other, "poll", nil) },
			"too late": func() { cluster.Spread(n, "poll", s.scrape) },
		} {
			func() {
				defer func() {
					if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
						t.Errorf("the panic is %q, want %q", got, want)
					}
				}()
				register()
			}()
		}
		handleWhoami(other)
		if err := other.Join(t.Context()); err == nil || !strings.Contains(err.Error(), "rename the Spread") {
			t.Errorf("joined with a spread that is named like a kind: %v", err)
		}
	})
}

func readSpread(t *testing.T, n *cluster.Node) cluster.SpreadOverview {
	t.Helper()
	o, err := n.Overview(t.Context())
	if err != nil || len(o.Spreads) != 1 {
		t.Fatalf("spreads: %+v, %v", o.Spreads, err)
	}
	return o.Spreads[0]
}

func TestFailingTaskBacksOff(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		var runs atomic.Int64
		n := clustertest.New(t).Node("a", func(n *cluster.Node) {
			_ = cluster.Spread(n, "poll", func(ctx context.Context, _ string, _ cluster.Term) error {
				switch runs.Add(1) {
				case 1:
					panic("nil map")
				case 2:
					runtime.Goexit()
				case 3:
					return errors.New("refused")
				}
				<-ctx.Done()
				return nil
			}).Set([]string{"pump"})
		})
		time.Sleep(5 * time.Second) // The runs begin after 0, 1, 3 and 7 s, less up to a quarter.
		if o := readSpread(t, n); runs.Load() != 3 || o.Failing != 1 || o.FailingKey != "pump" || o.LastError != "refused" {
			t.Errorf("after %d runs: %+v", runs.Load(), o)
		}
		time.Sleep(35 * time.Second)
		if o := readSpread(t, n); runs.Load() != 4 || o.Failing != 0 || o.Running["a"] != 1 {
			t.Errorf("after %d runs: %+v", runs.Load(), o)
		}
	})
}

func TestOnlyLastingDifferencesOfListsAreReported(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s := newScrapers(t)
		a := s.join(cluster.Config{Node: "a"}, nil)
		s.join(cluster.Config{Node: "b"}, nil)
		for i := range 9 {
			s.set(listTargets(i+1), "a")
			if i <= 4 { // b is one change behind, and then gets stuck.
				s.set(listTargets(i), "b")
			}
			time.Sleep(9 * time.Second)
			if o := readSpread(t, a); o.ListsDiffer != (i >= 7) {
				t.Errorf("round %d: %+v", i, o)
			}
		}
	})
}

func TestIdleTasksCostNoTraffic(t *testing.T) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		s := newScrapers(t)
		n := s.join(cluster.Config{Node: "a"}, nil)
		measure := func(tasks int) (messages uint64, subscriptions int) {
			s.set(listTargets(tasks), "a")
			time.Sleep(15 * time.Second)
			before := n.Conn().Stats().OutMsgs
			time.Sleep(30 * time.Second)
			return n.Conn().Stats().OutMsgs - before, n.Conn().NumSubscriptions()
		}
		few, fewSubs := measure(1)
		if many, manySubs := measure(500); many > few+20 || manySubs > fewSubs {
			t.Errorf("500 tasks need %d messages and %d subscriptions, and one needs %d and %d", many, manySubs, few, fewSubs)
		}

		// The sample must still reveal that all records are gone.
		before := s.copyFences()
		if _, err := n.Conn().Request("$JS.API.STREAM.PURGE.KV_catga-locks_test", nil, time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Second)
		for key, fence := range s.copyFences() {
			if fence == before[key] {
				t.Fatalf("%q still runs without its lock", key)
			}
		}
	})
}

package kvregistry_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
)

type nodeSpec struct{ URL, ID string }

// processLease is short, so that the tests of a hang are.
const processLease = 5 * time.Second

func TestMain(m *testing.M) {
	natstest.AsRole(playNode)
	flag.Parse()
	_ = flag.Set("test.parallel", "8") // most tests wait for time to pass
	natstest.Main(m)
}

// playNode is a member until its process is killed or loses its parent. Each line that it reads is a lock
// that it takes and keeps until it is lost.
func playNode(s nodeSpec) error {
	orders := make(chan string)
	go func() {
		for name := range natstest.Input() {
			orders <- name
		}
		os.Exit(1)
	}()
	nc, err := nats.Connect(s.URL, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectJitter(50*time.Millisecond, 0),
		nats.ReconnectBufSize(-1), nats.Timeout(500*time.Millisecond))
	if err != nil {
		return err
	}
	r, err := kvregistry.New(nc, kvregistry.Config{Cluster: "test", Node: s.ID, Lease: processLease, Log: logger()})
	if err == nil {
		err = r.Join(context.Background())
	}
	if err != nil {
		return err
	}
	fmt.Println("ready")
	for {
		select {
		case name := <-orders:
			err := r.Lock(context.Background(), name, 1, func(ctx context.Context, l *kvregistry.Term) error {
				fmt.Println("locked")
				for l.Held() {
					pause(time.Microsecond)
				}
				fmt.Println("not held") // also if its ctx has not ended yet
				<-ctx.Done()
				return context.Cause(ctx)
			})
			fmt.Println(err)
		case <-r.Done():
			fmt.Println(r.Err())
			return nil
		}
	}
}

// startNode starts a node in a process of its own.
func startNode(t testing.TB, url, id string) *natstest.Child {
	t.Helper()
	p := natstest.Spawn(t, natstest.Role(nodeSpec{url, id}))
	p.Await("ready")
	return p
}

// logger prints what registries log, if VERBOSE is set.
func logger() *slog.Logger {
	if os.Getenv("VERBOSE") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, nil))
}

// node is a registry with a connection of its own.
type node struct {
	*kvregistry.Registry
	nc *nats.Conn
}

// newNode returns a node that has not joined.
func newNode(t testing.TB, nc *nats.Conn, cfg kvregistry.Config) node {
	t.Helper()
	if cfg.Cluster = "test"; cfg.Log == nil {
		cfg.Log = logger()
	}
	r, err := kvregistry.New(nc, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	return node{r, nc}
}

// join returns a node that has joined over a connection of its own.
func join(t testing.TB, url, id string) node {
	t.Helper()
	n := newNode(t, natstest.Dial(t, url), kvregistry.Config{Node: id})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func joinAll(t testing.TB, url string, count int) (all []node) {
	t.Helper()
	for i := range count {
		all = append(all, join(t, url, fmt.Sprint("n", i)))
	}
	return all
}

// state returns what the node says about a member: its State, or the Reason of an offline one.
func (n node) state(id string) string {
	m, _ := n.View().Member(id)
	if m.State == kvregistry.Offline {
		return string(m.Reason)
	}
	return string(m.State)
}

// allSee returns whether all nodes see a member in one of the states.
func allSee(all []node, id string, states ...string) func() bool {
	return func() bool {
		return !slices.ContainsFunc(all, func(n node) bool { return !slices.Contains(states, n.state(id)) })
	}
}

// allTrue returns whether all nodes have fresh views with all of them.
func allTrue(all []node) func() bool {
	return func() bool {
		for _, n := range all {
			v := n.View()
			if v.Stale || v.Revision != all[0].View().Revision {
				return false
			}
			for _, o := range all {
				if m, _ := v.Member(o.ID()); m.State != kvregistry.Online || m.Incarnation != o.Self().Incarnation {
					return false
				}
			}
		}
		return true
	}
}

// await waits until ok returns true, a minute at most, and returns how long that took.
func await(t testing.TB, what string, ok func() bool) time.Duration {
	t.Helper()
	begin := time.Now()
	for !ok() {
		if time.Since(begin) > time.Minute {
			t.Fatalf("not so within a minute: %s", what)
		}
		pause(time.Millisecond)
	}
	return time.Since(begin)
}

// pause lets time pass in which something is to happen, or not to happen.
func pause(d time.Duration) {
	time.Sleep(d) // the nodes are real processes with real timers
}

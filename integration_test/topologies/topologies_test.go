//go:build long

package topologies

import (
	"context"
	"errors"
	"flag"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const lease = 12 * time.Second

func TestMain(m *testing.M) {
	natstest.AsProgram(func() { site{ca: os.Args[2], isTLSFirst: os.Args[3] == "true"}.holdUntilKilled(os.Args[1]) })
	_ = flag.Set("test.parallel", "4") // They mostly wait for leases.
	natstest.Main(m)
}

type (
	note  struct{ Path string }
	ask   struct{}
	paid  struct{}
	order struct{}
)

func (note) Kind() string  { return "note" }
func (ask) Kind() string   { return "ask" }
func (ask) Returns(string) {}
func (paid) Kind() string  { return "paid" }
func (order) Kind() string { return "order" }
func (order) Returns(int)  {}

func (s site) newNode(ctx context.Context, url string, cfg cluster.Config) *cluster.Node {
	var opts []nats.Option
	if s.ca != "" {
		opts = append(opts, nats.RootCAs(s.ca))
	}
	if s.isTLSFirst {
		opts = append(opts, nats.TLSHandshakeFirst())
	}
	return must(cluster.New(must(cluster.Dial(ctx, url, opts...)), cfg))
}

func (s site) holdUntilKilled(url string) {
	ctx := context.Background()
	n := s.newNode(ctx, url, cluster.Config{Cluster: "shop", Node: "victim"})
	cluster.Lead(n, "crash", func(ctx context.Context, _ cluster.Term) error {
		<-ctx.Done()
		return nil
	})
	if err := n.Run(ctx, nil); err != nil {
		panic(err)
	}
}

func (s site) join(ctx context.Context, t *testing.T, url string, cfg cluster.Config, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	n := s.newNode(ctx, url, cfg)
	t.Cleanup(func() {
		_ = n.Close()
		n.Conn().Close()
	})
	register(n)
	if err := n.Join(ctx); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestTopologies(t *testing.T) {
	for name, tt := range map[string]struct {
		start       func(*testing.T) site
		provesExits bool
	}{
		"named leaf":    {func(t *testing.T) site { return startLeaves(t, "edge", 1) }, true},
		"nameless leaf": {func(t *testing.T) site { return startLeaves(t, "", 1) }, true},
		"leaf cluster":  {func(t *testing.T) site { return startLeaves(t, "edge", 2) }, true},
		"supercluster":  {startSupercluster, true},
		"balancer":      {startBalancer, false},
		"WebSocket":     {startWebSocket, false},
		"TLS first":     {func(t *testing.T) site { return startTLS(t, true) }, false},
		"TLS":           {func(t *testing.T) site { return startTLS(t, false) }, true},
		"auth callout":  {startAuthCallout, true},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Scenario(t)
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			s := tt.start(t)
			far := s.useFeatures(ctx, t)
			core := s.join(ctx, t, s.core, cluster.Config{Cluster: "shop", Node: "core"}, func(*cluster.Node) {})
			joined := time.Now()
			s.crashHolder(ctx, t, core, tt.provesExits)
			time.Sleep(15*time.Second - time.Since(joined)) // Any deadline that a handshake has left behind passes.
			for _, n := range []*cluster.Node{far, core} {
				if reconnects := n.Conn().Stats().Reconnects; reconnects > 0 {
					t.Errorf("%s has reconnected %d times without a fault", n.ID(), reconnects)
				}
			}
			s.cutOffHolder(ctx, t, far, core)
		})
	}
}

// useFeatures creates the cluster through the topology, and returns its first node.
func (s site) useFeatures(ctx context.Context, t *testing.T) *cluster.Node {
	handled := make(chan string, 100)
	n := s.join(ctx, t, s.far, cluster.Config{Cluster: "shop", Node: "far"}, func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error { handled <- m.Body.Path; return nil })
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[ask]) (string, error) { return n.ID(), nil })
		cluster.Subscribe(n, "audit", func(context.Context, *cluster.Msg[paid]) error { handled <- "event"; return nil })
		jobs.Handle(n, func(context.Context, *cluster.Msg[order]) (int, error) { handled <- "job"; return 1, nil }, cluster.PerLane(nil))
	})
	store := must(state.Open[int](ctx, n, "accounts"))
	_, stateErr := store.Update(ctx, "a", func(v *int) error { *v++; return nil })
	_, callErr := cluster.Call(ctx, n, cluster.Any(), ask{})
	if err := errors.Join(
		stateErr, callErr, n.Publish(ctx, paid{}), jobs.Start(ctx, n, "1", cluster.Any(), order{}),
		n.Send(ctx, cluster.Any(), note{"work"}), n.Send(ctx, cluster.Key("k"), note{"key"}), n.Send(ctx, cluster.All(), note{"all"}),
		n.Send(ctx, cluster.To("far"), note{"mail"}), n.Send(ctx, cluster.Any(), note{"later"}, cluster.After(time.Second)),
		n.Send(ctx, cluster.Topic("news"), paid{}),
	); err != nil {
		t.Fatal(err)
	}
	for missing := []string{"event", "job", "work", "key", "all", "mail", "later"}; len(missing) > 0; {
		select {
		case path := <-handled:
			missing = slices.DeleteFunc(missing, func(other string) bool { return other == path })
		case <-ctx.Done():
			t.Fatalf("these were not handled: %v", missing)
		}
	}
	streams := must(jetstream.New(n.Conn())).ListStreams(ctx)
	for info := range streams.Info() {
		if info.Config.Replicas != 3 {
			t.Errorf("%s has %d replicas", info.Config.Name, info.Config.Replicas)
		}
	}
	if err := errors.Join(streams.Err(), n.Check(ctx)); err != nil {
		t.Fatal(err)
	}
	return n
}

func (s site) crashHolder(ctx context.Context, t *testing.T, successor *cluster.Node, provesExits bool) {
	victim := natstest.Command(ctx, s.edge, s.ca, strconv.FormatBool(s.isTLSFirst))
	victim.Stderr = os.Stderr
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the victim leads", func() bool {
		holder, _ := successor.Holder(ctx, "crash")
		return holder.Node == "victim"
	})
	time.Sleep(2 * time.Second) // It opens its lifeline in the background.
	_ = victim.Process.Kill()
	_ = victim.Wait()
	killed := time.Now()
	err := successor.Wait(ctx, func(v cluster.View) bool {
		m, _ := v.Member("victim")
		return m.Unready || m.State == cluster.Offline
	})
	unready := time.Since(killed)
	err = errors.Join(err, successor.Lock(ctx, "crash", func(context.Context, cluster.Term) error { return nil }))
	tookOver := time.Since(killed)
	t.Logf("calls and work queues fail over after %v, and the lock after %v", unready, tookOver)
	if err != nil || unready > lease/2 || provesExits != (tookOver < lease*3/4) || tookOver > 2*lease {
		t.Errorf("the failover has taken %v and %v, with the error %v", unready, tookOver, err)
	}
}

func (s site) cutOffHolder(ctx context.Context, t *testing.T, holder, successor *cluster.Node) {
	terms, returned := make(chan context.Context, 1), make(chan error, 1)
	go func() {
		returned <- holder.Lock(ctx, "cut", func(ctx context.Context, _ cluster.Term) error {
			terms <- ctx
			<-ctx.Done()
			return nil
		})
	}()
	var first context.Context
	select {
	case first = <-terms:
	case err := <-returned:
		t.Fatal(err)
	}
	for _, link := range s.link {
		link.Refuse()
	}
	err := successor.Lock(ctx, "cut", func(context.Context, cluster.Term) error {
		if first.Err() == nil {
			natstest.Violationf(t, "both sides of the cut hold the lock")
		}
		return nil
	})
	for _, link := range s.link {
		link.Accept()
	}
	if lost := <-returned; err != nil || !errors.Is(lost, cluster.ErrTermEnded) {
		t.Errorf("Lock returns %v to the successor, and %v to the first holder", err, lost)
	}
}

func TestReconnectBeginsWithTheBalancer(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := startBalancer(t)
	nc := must(cluster.Dial(t.Context(), s.far))
	defer nc.Close()
	natstest.Eventually(t, "the servers advertise their addresses", func() bool { return len(nc.DiscoveredServers()) == 3 })
	fastest := time.Hour
	for drop := range uint64(3) {
		dropped := time.Now()
		s.link[0].Drop()
		natstest.Eventually(t, "it reconnects", func() bool { return nc.Stats().Reconnects > drop && nc.Flush() == nil })
		fastest = min(fastest, time.Since(dropped))
	}
	if fastest >= 500*time.Millisecond { // That is the timeout for one advertised address.
		natstest.Latef(t, "the fastest reconnect has taken %v", fastest)
	}
}

func TestTooFewReplicasAreAFindingBehindALeaf(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := startLeaves(t, "", 1)
	n := s.join(t.Context(), t, s.far, cluster.Config{Cluster: "shop", Replicas: 1}, func(*cluster.Node) {})
	status := must(dashboard.Inspect(n).State(t.Context()))
	status.Complete(0)
	found := status.Findings
	if !slices.ContainsFunc(found, func(f dashboard.Finding) bool { return f.Code == "stream_underreplicated" }) {
		t.Error("the findings are", found)
	}
}

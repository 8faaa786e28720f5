package admin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

var machines = flag.Int("machines", 1, "machines that TestRemoveLostMachines replaces: 1 to 3")

// Machines are replaced, each as soon as Remove has returned for the one before, or Start if the new
// machine has the name of the lost one. Then every server has every message.
func TestRemoveLostMachines(t *testing.T) {
	t.Parallel()
	for _, rename := range []bool{true, false} {
		t.Run(fmt.Sprint("new name ", rename), func(t *testing.T) {
			t.Parallel()
			replaceMachines(t, rename)
		})
	}
}

func replaceMachines(t *testing.T, rename bool) {
	cfgs, servers := startCluster(t)
	js := connect(t, servers...)
	var s jetstream.Stream
	natstest.Eventually(t, "all servers take streams", func() (ok bool) { // each one is ready before the leader knows the others
		var err error
		s, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "S", Subjects: []string{"s.>"}, Replicas: 3, Retention: jetstream.WorkQueuePolicy,
		})
		return err == nil
	})
	natstest.Eventually(t, "there is a consumer", func() bool { // a new leader does not answer what the one before was asked
		_, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
		return err == nil
	})
	count := 0
	write := func() {
		for range 100 {
			put(t, js, fmt.Sprint(count))
			count++
		}
	}
	write()
	if err := Remove(t.Context(), servers[0], "m3"); !errors.Is(err, ErrPeer) {
		t.Errorf("removed a server that is online: %v", err)
	}
	names := []string{"m1", "m2", "m3"}
	for i := range *machines {
		if err := servers[i].Close(); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(cfgs[i].Dir); err != nil {
			t.Fatal(err)
		}
		lost := names[i]
		if rename {
			names[i] = fmt.Sprint("m", i+4)
		}
		cfgs[i].Name = names[i]
		servers[i] = start(t, cfgs[i])
		js = connect(t, servers...)
		if rename {
			if err := Remove(within(t, time.Minute), servers[i], lost); err != nil {
				t.Fatal(err)
			}
		}
		for j, n := range stored(t, servers[i], names...) {
			if n != uint64(count) {
				natstest.Violationf(t, "%s is replaced and %s has %d of %d messages", lost, names[j], n, count)
			}
		}
		write()
	}
	if err := Remove(t.Context(), servers[0], "x"); !errors.Is(err, ErrPeer) {
		t.Errorf("removed an unknown server: %v", err)
	}
	peers, err := Peers(t.Context(), servers[0])
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	for i, p := range peers {
		if len(peers) != 3 || p.Name != names[i] || !p.Online || p.ID != peerID(p.Name) || !(Peer{ID: p.ID}).hasName(p.Name) || p.hasName("") {
			t.Errorf("peers %+v", peers)
		}
	}
}

// Two operators remove the same server, or one repeats a request whose answer was lost.
func TestRemoveTwice(t *testing.T) {
	t.Parallel()
	_, servers := startCluster(t)
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for _, s := range []*embedded.Server{servers[0], servers[1], servers[0], servers[1]} {
		wg.Go(func() {
			if err := Remove(within(t, time.Minute), s, "m3"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestForceQuorum(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	if err := ForceQuorum(t.Context(), servers[0], "m2"); !errors.Is(err, ErrPeer) {
		t.Errorf("forced without need: %v", err)
	}
	if err := ForceQuorum(within(t, 20*time.Second), servers[0], "typo"); !errors.Is(err, ErrPeer) {
		t.Errorf("forced for a server that is unknown: %v", err)
	}
	js := connect(t, servers...)
	natstest.Eventually(t, "all servers take streams", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
		return err == nil
	})
	const total = 100
	for i := range total {
		put(t, js, fmt.Sprint(i))
	}
	for i := range 2 {
		if err := servers[i+1].Close(); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(cfgs[i+1].Dir); err != nil {
			t.Fatal(err)
		}
	}
	if err := ForceQuorum(t.Context(), servers[0], "m2"); !errors.Is(err, ErrPeer) {
		t.Errorf("forced although m3 is not named: %v", err)
	}
	if err := Remove(within(t, time.Second), servers[0], "m2"); err == nil {
		t.Error("removed without a majority")
	}
	if err := ForceQuorum(within(t, time.Minute), servers[0], "m2", "m3"); err != nil {
		t.Fatal(err)
	}
	if peers, err := Peers(t.Context(), servers[0]); err != nil || len(peers) != 1 {
		t.Errorf("peers %+v, %v", peers, err)
	}
	js = jetStream(t, servers[0].Conn())
	if _, err := js.CreateStream(within(t, 20*time.Second), jetstream.StreamConfig{Name: "NEW"}); err != nil {
		t.Error(err)
	}
	natstest.Eventually(t, "the stream is back", func() bool {
		_, err := js.Publish(within(t, time.Second), "s.new", nil)
		return err == nil
	})
	if s, err := js.Stream(t.Context(), "S"); err != nil || s.CachedInfo().State.Msgs < total+1 {
		t.Errorf("%+v, %v", s, err)
	}

	removed := cfgs[1]
	removed.Dir = t.TempDir()
	if _, err := embedded.Start(within(t, 5*time.Second), removed); !errors.Is(err, embedded.ErrNotReady) {
		t.Errorf("a removed server starts again at once: %v", err)
	}
	for i, name := range []string{"m4", "m5"} {
		cfg := cfgs[i+1]
		cfg.Name, cfg.Dir = name, t.TempDir()
		start(t, cfg)
	}
	if err := Remove(within(t, 2*time.Minute), servers[0]); err != nil { // it waits for the copies
		t.Error(err)
	}
	s, err := js.Stream(t.Context(), "S")
	if err != nil || len(s.CachedInfo().Cluster.Replicas) != 2 {
		t.Errorf("the new servers have no copies: %+v, %v", s, err)
	}
}

// With one of three lost, nothing has to be forced, and ForceQuorum removes it as well.
func TestForceQuorumWithoutNeed(t *testing.T) {
	t.Parallel()
	_, servers := startCluster(t)
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	if err := ForceQuorum(within(t, 30*time.Second), servers[0], "m3"); err != nil {
		t.Fatal(err)
	}
	if peers, err := Peers(t.Context(), servers[0]); err != nil || len(peers) != 2 {
		t.Errorf("peers %+v, %v", peers, err)
	}
}

func TestSingleServerHasNoPeers(t *testing.T) {
	natstest.Scenario(t)
	s := start(t, embedded.Config{})
	if _, err := Peers(t.Context(), s); !errors.Is(err, embedded.ErrNotClustered) {
		t.Errorf("peers: %v", err)
	}
	if err := Remove(t.Context(), s, "x"); !errors.Is(err, embedded.ErrNotClustered) {
		t.Errorf("remove: %v", err)
	}
	if err := ForceQuorum(t.Context(), s, "x"); !errors.Is(err, embedded.ErrNotClustered) {
		t.Errorf("force quorum: %v", err)
	}
}

// A program that ends does not wait for an operator's request.
func TestForceQuorumEndsWithItsServer(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	_, servers := startCluster(t)
	sys, err := servers[0].System(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer sys.Close()
	for _, s := range servers[1:] {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	asked, err := sys.SubscribeSync("$JS.API.META.RESCUE")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- ForceQuorum(context.WithoutCancel(t.Context()), servers[0], "m2", "m3") }()
	if _, err := asked.NextMsgWithContext(within(t, 20*time.Second)); err != nil {
		t.Fatal(err)
	}
	if err := servers[0].Close(); err != nil {
		t.Log(err)
	}
	select {
	case err := <-ended:
		if !errors.Is(err, embedded.ErrClosed) {
			t.Error(err)
		}
	case <-within(t, 20*time.Second).Done():
		t.Error("ForceQuorum goes on after the end of its server")
	}
}

// The survivor has restarted, so its Start does not return, and only an operator's connection reaches it.
func TestForceQuorumAfterARestart(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs, servers := startCluster(t)
	js := connect(t, servers[0])
	natstest.Eventually(t, "all servers take streams", func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
		return err == nil
	})
	put(t, js, "1")
	natstest.Eventually(t, "the survivor has the message", func() bool { return stored(t, servers[0], "m1")[0] == 1 })
	for _, s := range slices.Backward(servers) {
		must(t, s.Close())
	}
	ctx := within(t, 2*time.Minute)
	started := make(chan *embedded.Server, len(cfgs))
	launch := func(cfg embedded.Config) {
		go func() {
			s, _ := embedded.Start(ctx, cfg)
			started <- s
		}()
	}
	cfgs[0].Addr, cfgs[0].Cluster.OperatorPassword = natstest.Addrs(t, 1)[0], "secret"
	launch(cfgs[0])
	operator, err := embedded.DialOrStart(ctx, "nats://operator:secret@"+cfgs[0].Addr, embedded.Config{})
	must(t, err)
	defer operator.Close()
	if err := ForceQuorum(within(t, 20*time.Second), operator, "m2", "m3"); !strings.Contains(fmt.Sprint(err), "start a server with an empty") {
		t.Errorf("a lone server is forced: %v", err)
	}
	for i, name := range []string{"m4", "m5"} {
		cfg := cfgs[i+1]
		cfg.Name, cfg.Dir = name, t.TempDir()
		launch(cfg)
	}
	natstest.Eventually(t, "the quorum is forced", func() bool { return ForceQuorum(ctx, operator, "m2", "m3") == nil })
	var last *embedded.Server
	for range cfgs {
		if s := <-started; s != nil {
			last = s
			defer s.Close()
		} else {
			t.Error("a server has not started")
		}
	}
	if !t.Failed() {
		must(t, Remove(ctx, last))
		if counts := stored(t, last, "m1", "m4", "m5"); !slices.Equal(counts, []uint64{1, 1, 1}) {
			natstest.Violationf(t, "the servers have %v messages", counts)
		}
	}
}

package embedded

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// configs returns the configurations of a cluster of n servers.
func configs(t testing.TB, n int) []Config {
	t.Helper()
	natstest.Scenario(t)
	peers := natstest.Addrs(t, n)
	root := t.TempDir()
	var cfgs []Config
	for i, p := range peers {
		cfgs = append(cfgs, Config{
			Dir:     filepath.Join(root, fmt.Sprint("m", i+1)),
			Cluster: Cluster{Name: "test", Addr: p, Peers: peers},
		})
	}
	return cfgs
}

// startAll starts servers at the same time. They end with the test.
func startAll(t testing.TB, cfgs []Config) []*Server {
	t.Helper()
	return startAllWithin(t, time.Minute, cfgs)
}

// startAllWithin is startAll with a time limit of its own.
func startAllWithin(t testing.TB, limit time.Duration, cfgs []Config) []*Server {
	t.Helper()
	ctx := within(t, limit)
	servers := make([]*Server, len(cfgs))
	var wg sync.WaitGroup
	for i, cfg := range cfgs {
		wg.Go(func() {
			s, err := Start(ctx, cfg)
			if err != nil {
				t.Errorf("server %d: %v", i+1, err)
				return
			}
			servers[i] = s
		})
	}
	wg.Wait()
	for _, s := range servers {
		if s != nil {
			t.Cleanup(func() { _ = s.Close() }) // the test closes some of them
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	return servers
}

// urls returns a list of URLs for clients.
func urls(servers ...*Server) string {
	var all []string
	for _, s := range servers {
		all = append(all, s.ClientURL())
	}
	return strings.Join(all, ",")
}

func jetStream(t testing.TB, nc *nats.Conn) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// replicated creates the stream S with three replicas.
func replicated(t testing.TB, nc *nats.Conn) jetstream.JetStream {
	t.Helper()
	js := jetStream(t, nc)
	natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3})
	return js
}

// put publishes a message until it is stored.
func put(ctx context.Context, js jetstream.JetStream, id string) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		_, err := js.Publish(attempt, "s.x", []byte(id), jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		pause := time.NewTimer(20 * time.Millisecond)
		select {
		case <-pause.C:
		case <-ctx.Done():
		}
	}
}

// awaitReplicas waits until n replicas of the stream S are current.
func awaitReplicas(t testing.TB, js jetstream.JetStream, n int) {
	t.Helper()
	natstest.Eventually(t, fmt.Sprint(n, " replicas are current"), func() bool {
		s, err := js.Stream(within(t, time.Second), "S")
		if err != nil || s.CachedInfo().Cluster == nil || s.CachedInfo().Cluster.Leader == "" {
			return false
		}
		current := 1
		for _, r := range s.CachedInfo().Cluster.Replicas {
			if r.Current && !r.Offline {
				current++
			}
		}
		return current == n
	})
}

func TestThreeServersAreWritableAndReplicated(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	begin := time.Now()
	servers := startAll(t, cfgs)
	took := time.Since(begin)
	t.Logf("writable after %v", took)
	js := replicated(t, servers[0].Conn())
	if err := put(within(t, 10*time.Second), js, "1"); err != nil {
		t.Fatal(err)
	}
	st, err := js.Stream(t.Context(), "S")
	if err != nil {
		t.Fatal(err)
	}
	if c := st.CachedInfo().Cluster; c == nil || len(c.Replicas) != 2 {
		t.Errorf("cluster %+v", c)
	}
	for _, s := range servers { // each server has all messages
		nc := natstest.Dial(t, s.ClientURL())
		if n := messages(t, nc); n != 1 {
			t.Errorf("%d messages", n)
		}
	}
}

func TestStartSaysWhichPeersAreMissing(t *testing.T) {
	t.Parallel()
	cfg := configs(t, 3)[0]
	_, err := Start(within(t, time.Second), cfg)
	if !errors.Is(err, ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("err %v", err)
	}
	for i, p := range cfg.Cluster.Peers {
		if named := strings.Contains(err.Error(), p+" (connect: connection refused)"); named != (i > 0) {
			t.Errorf("peer %d named: %v: %v", i, named, err)
		}
	}
	// The directory is unlocked.
	_, err = Start(within(t, time.Second), cfg)
	if !errors.Is(err, ErrNotReady) {
		t.Errorf("err %v", err)
	}
}

func TestServersOfAnotherCluster(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	cfgs[1].Cluster.Name, cfgs[2].Cluster.Name = "other", "other"
	cfgs[1].Cluster.Secret, cfgs[2].Cluster.Secret = "s", "s"
	startFails(t, cfgs, "use the same Cluster.Name")
}

// startFails starts servers that do not become a cluster. The error of one of them must say why.
func startFails(t *testing.T, cfgs []Config, why string) {
	t.Helper()
	for limit := time.Second; ; limit *= 2 { // a busy machine needs more time
		errs := make([]error, len(cfgs))
		var wg sync.WaitGroup
		for i, cfg := range cfgs {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), limit+time.Duration(i)*limit/4) // one after another
				defer cancel()
				var s *Server
				if s, errs[i] = Start(ctx, cfg); errs[i] == nil {
					t.Errorf("server %d is ready", i+1)
					_ = s.Close()
				}
			})
		}
		wg.Wait()
		err := errors.Join(errs...)
		switch {
		case t.Failed(), errors.Is(err, ErrNotReady) && strings.Contains(err.Error(), why):
			return
		case limit > 10*time.Second:
			t.Errorf("no error says %q: %v", why, err)
			return
		}
	}
}

func TestClusterPortTaken(t *testing.T) {
	cfg := configs(t, 3)[0]
	l, err := net.Listen("tcp", cfg.Cluster.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, err = Start(within(t, 20*time.Second), cfg)
	if !errors.Is(err, ErrAddrInUse) || !strings.Contains(err.Error(), cfg.Cluster.Addr) {
		t.Errorf("err %v", err)
	}
}

func TestTwoServersWithOneName(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	cfgs[0].Name, cfgs[1].Name, cfgs[2].Name = "a", "b", "b"
	startFails(t, cfgs, `duplicate name: "b": give each server a Name`)
}

func TestClusterDirRefusesAnotherMode(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	servers := startAll(t, cfgs)
	name := servers[0].Name()
	for _, s := range servers {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	alone, renamed, moved := cfgs[0], cfgs[0], cfgs[0]
	alone.Cluster = Cluster{}
	renamed.Cluster.Name = "other"
	moved.Name = "other"
	for _, cfg := range []Config{alone, renamed, moved} {
		if _, err := Start(within(t, 10*time.Second), cfg); !errors.Is(err, ErrDirMode) {
			t.Errorf("err %v", err)
		}
	}
	dir := t.TempDir()
	s := start(t, Config{Dir: dir})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	one := cfgs[0]
	one.Dir = dir
	_, err := Start(within(t, 10*time.Second), one)
	if !errors.Is(err, ErrDirMode) || !strings.Contains(err.Error(), "Cluster.Grow") {
		t.Errorf("err %v", err)
	}
	if again := startAll(t, cfgs)[0].Name(); again != name {
		t.Errorf("name %q, then %q", name, again)
	}
}

// The default MaxStore follows the free disk space, which can shrink after a stream has grown.
func TestServerRestartsWithMoreReservedThanIsFree(t *testing.T) {
	cfg := stopWithLargeReservation(t, "")
	cfg.MaxStore = 0
	startAll(t, []Config{cfg})
}

func TestStartSaysThatMaxStoreIsBelowTheReservations(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct {
		key, want string
		maxStore  int64
	}{
		"explicit":  {maxStore: 1 << 30, want: fmt.Sprint(int64(1 << 50))},
		"encrypted": {key: "key", want: "the total of the limits"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := stopWithLargeReservation(t, c.key)
			cfg.MaxStore = c.maxStore
			_, err := Start(within(t, time.Minute), cfg)
			wantError(t, err, ErrNotReady, "set MaxStore to at least "+c.want)
			cfg.MaxStore = 1 << 50
			startAll(t, []Config{cfg})
		})
	}
}

// stopWithLargeReservation starts a cluster that reserves 1 PiB, and stops one of its servers.
func stopWithLargeReservation(t *testing.T, key string) Config {
	t.Helper()
	cfgs := configs(t, 3)
	for i := range cfgs {
		cfgs[i].MaxStore = 1 << 51
		cfgs[i].EncryptionKey = key
	}
	servers := startAll(t, cfgs)
	grown := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3, MaxBytes: 1 << 50}
	if _, err := replicated(t, servers[0].Conn()).UpdateStream(within(t, time.Minute), grown); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the stream has grown", func() bool { return must(servers[2].inst.NATS.Jsz(nil)).ReservedStore >= 1<<50 })
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	// The server checks its reservations when it catches up on any change.
	grown.Description = "changed"
	natstest.Eventually(t, "the stream has changed", func() bool {
		_, err := jetStream(t, servers[0].Conn()).UpdateStream(within(t, 2*time.Second), grown)
		return err == nil
	})
	return cfgs[2]
}

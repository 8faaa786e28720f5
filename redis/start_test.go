package redis_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/redis"
)

// work is the main function of a worker.
func work(spec string) error {
	var w worker
	if err := json.Unmarshal([]byte(spec), &w); err != nil {
		return err
	}
	ctx := context.Background()
	cfg := embedded.Config{Dir: w.Dir, Log: slog.Default(), SyncEvery: time.Second}
	if w.Servers {
		cfg.Cluster.Name = "shop"
	}
	srv, err := redis.DialOrStart(ctx, w.URL, cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: w.ID, Log: slog.Default()})
	if err != nil {
		return err
	}
	if w.Bridge {
		db, err := bridge(node, w.URL)
		if err != nil {
			return err
		}
		defer db.Close()
	}
	return node.Run(ctx, func(ctx context.Context) error {
		for range node.Watch(ctx) {
			r := report{Embedded: srv.Embedded()}
			for _, m := range node.Members() {
				if m.State == cluster.Online {
					r.Online++
				}
			}
			if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// together waits until all workers see each other, and returns those that have a server.
func together(t *testing.T, workers []*worker) (servers []*worker) {
	t.Helper()
	natstest.Eventually(t, "all see each other", func() bool {
		servers = nil
		for _, w := range workers {
			r := w.now.Load()
			if r.Online != len(workers) {
				return false
			}
			if r.Embedded {
				servers = append(servers, w)
			}
		}
		return true
	})
	return servers
}

func startWorkers(t *testing.T, r *redisServer, name string, n int, servers bool) []*worker {
	t.Helper()
	dir := t.TempDir()
	workers := make([]*worker, n)
	for i := range workers {
		id := fmt.Sprint(name, i+1)
		workers[i] = &worker{URL: r.url(), ID: id, Dir: filepath.Join(dir, id), Servers: servers}
		workers[i].start(t)
	}
	return workers
}

// Ten processes start at the same moment. One starts the server. When it was killed, only it brings the server back.
func TestOneAddressFormsACluster(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	workers := startWorkers(t, r, "n", 10, false)
	servers := together(t, workers)
	if len(servers) != 1 {
		t.Fatalf("%d servers", len(servers))
	}
	first := servers[0]
	first.kill()
	r.kill()
	r.start(t)
	workers = append(workers, startWorkers(t, r, "late", 1, false)...)
	first.start(t)
	if again := together(t, workers); len(again) != 1 || again[0] != first {
		t.Errorf("%d servers", len(again))
	}
}

var away = flag.Duration("away", 4*time.Second, "how long Redis is away")

// While Redis is away, messages arrive. When it is back without its keys, a new process still finds the server.
func TestClusterWorksWithoutRedis(t *testing.T) {
	t.Parallel()
	r := startRedis(t, "--appendonly", "no")
	dial := func() *redis.Server {
		srv, err := redis.DialOrStart(within(t, 30*time.Second), r.url(), embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		return srv
	}
	servers := []*redis.Server{dial(), dial()}
	got := make(chan string, 1)
	var nodes []*cluster.Node
	for i, srv := range servers {
		node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: fmt.Sprint("n", i+1)})
		if err != nil {
			t.Fatal(err)
		}
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[greeting]) error {
			got <- m.Body.Text
			return nil
		})
		if err := node.Join(within(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Close() })
		nodes = append(nodes, node)
	}
	r.kill()
	n := 0
	pace := time.NewTicker(10 * time.Millisecond)
	defer pace.Stop()
	for begin := time.Now(); time.Since(begin) < *away; n++ {
		text := fmt.Sprint("hello ", n)
		if err := nodes[n%2].Send(within(t, 10*time.Second), cluster.To(nodes[1-n%2].ID()), greeting{text}); err != nil {
			t.Fatal(err)
		}
		if answer := <-got; answer != text {
			t.Fatalf("%q, want %q", answer, text)
		}
		<-pace.C
	}
	t.Logf("%d messages without Redis", n)
	r.start(t)
	servers = append(servers, dial())
	for i, srv := range servers {
		if srv.Embedded() != (i == 0) {
			t.Errorf("process %d has a server: %v", i+1, srv.Embedded())
		}
	}
}

type greeting struct{ Text string }

func (greeting) Kind() string { return "greeting" }

// Of four processes, three have replicated servers. They find each other again after all were killed.
func TestThreeServersFindEachOther(t *testing.T) {
	t.Parallel()
	workers := startWorkers(t, startRedis(t), "n", 4, true)
	servers := together(t, workers)
	if len(servers) != 3 {
		t.Fatalf("%d servers", len(servers))
	}
	for _, w := range servers {
		w.kill()
	}
	for _, w := range servers {
		w.start(t)
	}
	if again := together(t, workers); len(again) != 3 {
		t.Errorf("%d servers", len(again))
	}
}

// Processes that are started in the same folder have one directory. The one that gets it has the server.
func TestOneDirectoryForAll(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	dir := t.TempDir()
	var workers []*worker
	for i := range 3 {
		workers = append(workers, &worker{URL: r.url(), ID: fmt.Sprint("n", i+1), Dir: dir})
		workers[i].start(t)
	}
	first := together(t, workers)
	for _, w := range workers {
		w.kill()
	}
	for _, w := range workers {
		w.start(t)
	}
	if again := together(t, workers); len(first) != 1 || len(again) != 1 {
		t.Errorf("%d servers, then %d", len(first), len(again))
	}
}

// A server in memory that was closed is replaced at once, and not after the 10 s that its place is kept after a crash.
func TestNextServerAfterClose(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	for range 3 {
		srv, err := redis.DialOrStart(within(t, 8*time.Second), r.url(), embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		if err := srv.Close(); err != nil || !srv.Embedded() {
			t.Errorf("embedded: %v, %v", srv.Embedded(), err)
		}
	}
}

func TestWrongPasswordOfTheServer(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	srv, err := redis.DialOrStart(within(t, 20*time.Second), r.url(), embedded.Config{Token: "one"})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	_, err = redis.DialOrStart(within(t, 20*time.Second), r.url(), embedded.Config{Token: "two"})
	if !errors.Is(err, nats.ErrAuthorization) || strings.Contains(err.Error(), "delete") {
		t.Error(err)
	}
}

func TestErrorsSayWhatToDo(t *testing.T) {
	t.Parallel()
	r := startRedis(t, "--requirepass", "secret")
	primary := startRedis(t)
	replica := startRedis(t, "--replicaof", strings.Replace(primary.addr, ":", " ", 1))
	full := startRedis(t, "--maxmemory", "1")
	_, busPort, _ := net.SplitHostPort(natstest.Addrs(t, 1)[0])
	sharded := startRedis(t, "--cluster-enabled", "yes", "--cluster-port", busPort)
	for url, want := range map[string]string{
		"http://" + r.addr:                   "a URL such as redis://",
		r.addr:                               "add the password to the URL",
		sharded.url():                        "Redis Cluster is not supported",
		"redis://" + sharded.addr + "/1":     "Redis Cluster is not supported",
		"redis://" + natstest.Addrs(t, 1)[0]: "start it, or correct its address",
		r.url():                              "add the password to the URL",
		"redis://:wrong@" + r.addr:           "correct the user and the password",
		replica.url():                        "use the address of the primary",
		full.url():                           "raise maxmemory",
	} {
		_, err := redis.DialOrStart(within(t, 5*time.Second), url, embedded.Config{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "wrong") {
			t.Errorf("%s: the error %v does not say: %s", url, err, want)
		}
	}
}

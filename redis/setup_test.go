package redis_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/redis"
)

// recorder collects the warnings of nodes and the orders that they handle.
type recorder struct {
	mu     sync.Mutex
	log    strings.Builder
	orders []string // ID=N
}

func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

func (r *recorder) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(r, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (r *recorder) logged(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Contains(r.log.String(), text)
}

func (r *recorder) awaitLog(t *testing.T, text string) {
	t.Helper()
	natstest.Eventually(t, "the log contains: "+text, func() bool { return r.logged(text) })
}

// awaitOrders waits until exactly the given orders, which must be sorted, have been handled.
func (r *recorder) awaitOrders(t *testing.T, want ...string) {
	t.Helper()
	natstest.Eventually(t, fmt.Sprint(want, " are handled"), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.Equal(slices.Sorted(slices.Values(r.orders)), want)
	})
}

// newNode returns a node that handles orders and has not joined yet.
func (r *recorder) newNode(t *testing.T, nc *nats.Conn) *cluster.Node {
	t.Helper()
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Log: r.logger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[order]) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if m.Key != "" {
			m.ID = m.Key
		}
		r.orders = append(r.orders, m.ID+"="+m.Body.N)
		return nil
	})
	return node
}

// run runs Redis commands, each given as one line.
func run(t *testing.T, db *goredis.Client, commands ...string) {
	t.Helper()
	for _, command := range commands {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		if err := db.Do(t.Context(), args...).Err(); err != nil {
			t.Fatal(command, err)
		}
	}
}

func TestImportOfStreamsWithOneName(t *testing.T) {
	t.Parallel()
	var r recorder
	node := r.newNode(t, natstest.Memory(t).Dial(t))
	for _, region := range []string{"eu", "us"} {
		db := startRedis(t).client(t)
		run(t, db, "XADD in 1-0 n "+region)
		redis.Import(node, db, "in", region, orderOf)
	}
	join(t, node)
	r.awaitOrders(t, "in/eu/1-0=eu", "in/us/1-0=us")
	if r.logged("different sources") {
		t.Error("a correct setup causes a warning")
	}
}

func TestSourcesOnDifferentNodesAreReported(t *testing.T) {
	t.Parallel()
	var r recorder
	server := natstest.Memory(t)
	for range 2 {
		node, db := r.newNode(t, server.Dial(t)), startRedis(t).client(t)
		redis.Import(node, db, "in", "catga", orderOf)
		redis.Subscribe(node, db, "in", func(string) (cluster.Target, cluster.Message) { return nil, nil })
		join(t, node)
	}
	r.awaitLog(t, "import this stream name from different sources")
	r.awaitLog(t, "subscribe to this channel name at different addresses")
}

func TestImportClaimsAbandonedEntries(t *testing.T) {
	t.Parallel()
	db := startRedis(t).client(t)
	run(t, db, "XADD in 1-0 n abandoned", "XADD in 2-0 n deleted", "XADD in 3-0 n running", "XADD in 4-0 n new",
		"XGROUP CREATE in workers 0", "XREADGROUP GROUP workers old COUNT 3 STREAMS in >",
		"XCLAIM in workers old 0 1-0 2-0 IDLE 3600000", "XDEL in 2-0")
	var r recorder
	node := r.newNode(t, natstest.Memory(t).Dial(t))
	redis.Import(node, db, "in", "workers", orderOf)
	join(t, node)
	r.awaitOrders(t, "in/1-0=abandoned", "in/4-0=new")
	r.awaitLog(t, "pending at other consumers")
	r.awaitLog(t, "entries=[2-0]")
	if p, err := db.XPending(t.Context(), "in", "workers").Result(); err != nil || p.Consumers["old"] != 1 {
		t.Errorf("the entry that the old worker is processing must stay there: %+v, %v", p, err)
	}
}

func TestImportReportsTrimmedEntries(t *testing.T) {
	t.Parallel()
	db := startRedis(t).client(t)
	run(t, db, "XADD in 1-0 n pending", "XGROUP CREATE in catga 0", "XREADGROUP GROUP catga shop STREAMS in >",
		"XADD in 2-0 n unread", "XADD in 3-0 n unread", "XADD in MAXLEN 1 4-0 n kept")
	var r recorder
	node := r.newNode(t, natstest.Memory(t).Dial(t))
	redis.Import(node, db, "in", "catga", orderOf)
	join(t, node)
	r.awaitOrders(t, "in/4-0=kept")
	r.awaitLog(t, "entries=[1-0]")
	r.awaitLog(t, "count=2 after=1-0")
}

func TestSubscribeToAKeyAndATopic(t *testing.T) {
	t.Parallel()
	db := startRedis(t).client(t)
	var r recorder
	node := r.newNode(t, natstest.Memory(t).Dial(t))
	targets := map[string]cluster.Target{"key": cluster.Key("k"), "topic": cluster.Topic("orders"), "nobody": cluster.To("nobody")}
	redis.Subscribe(node, db, "in", func(payload string) (cluster.Target, cluster.Message) {
		return targets[payload], order{payload}
	})
	join(t, node)
	natstest.Eventually(t, "the node listens", func() bool { return db.Publish(t.Context(), "in", "topic").Val() == 1 })
	run(t, db, "PUBLISH in key", "PUBLISH in nobody")
	r.awaitOrders(t, "k=key")
	r.awaitLog(t, "cannot forward a Pub/Sub message")
	found := 0
	for _, err := range cluster.Read[order](t.Context(), node, "orders", cluster.Since(0)) {
		if err != nil {
			t.Fatal(err)
		}
		found++
	}
	if found != 1 {
		t.Errorf("the topic has %d messages, want 1", found)
	}
}

// A Redis user without channel permissions can run a server, and is told what does not work.
func TestWithoutChannelPermissions(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	db := server.client(t)
	run(t, db, "ACL SETUSER default resetchannels -pubsub")
	var r recorder
	srv, err := redis.DialOrStart(within(t, 30*time.Second), server.addr, embedded.Config{Log: r.logger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = srv.Close() })
	r.awaitLog(t, "a new process may start a second cluster")
	node := r.newNode(t, srv.Conn())
	redis.Subscribe(node, db, "in", func(string) (cluster.Target, cluster.Message) { return nil, nil })
	join(t, node)
	r.awaitLog(t, "redis: subscribe to in failed")
}

func TestFlushDoesNotSplitTheCluster(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	db := r.client(t)
	startsServer := func(address string) bool {
		srv, err := redis.DialOrStart(within(t, 30*time.Second), address, embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		return srv.Embedded()
	}
	if !startsServer(r.addr) || !startsServer(r.addr+"/1") {
		t.Fatal("each database must get a server")
	}
	run(t, db, "CLIENT KILL TYPE pubsub")
	natstest.Eventually(t, "the servers subscribe again", func() bool {
		return len(db.PubSubChannels(t.Context(), "*").Val()) == 2
	})
	for range 2 { // The second flush comes right after a renewal.
		run(t, db, "FLUSHDB")
		if startsServer(r.addr) {
			t.Fatal("a second server was started")
		}
	}
}

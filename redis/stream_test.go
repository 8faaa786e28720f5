package redis_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/redis"
)

var messages = flag.Int("messages", 2000, "how many messages TestNothingIsLost imports and exports")

type order struct{ N string }

func (order) Kind() string { return "order" }

// orderOf converts an entry. One without a number is left out.
func orderOf(e goredis.XMessage) (cluster.Target, cluster.Message) {
	n, ok := e.Values["n"].(string)
	if !ok {
		return nil, nil
	}
	return cluster.Any(), order{n}
}

func bridge(node *cluster.Node, url string) (*goredis.Client, error) {
	o, err := goredis.ParseURL(url)
	if err != nil {
		return nil, err
	}
	db := goredis.NewClient(o)
	redis.Import(node, db, "in", "catga", orderOf)
	redis.Export(node, db, "order", "out")
	return db, nil
}

// Entries go from one stream of Redis through the cluster to another one, while Redis and the processes are killed.
func TestNothingIsLost(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	db := r.client(t)
	dir := t.TempDir()
	var workers []*worker
	for i := range 3 {
		id := fmt.Sprint("n", i+1)
		workers = append(workers, &worker{URL: r.url(), ID: id, Dir: filepath.Join(dir, id), Bridge: true})
		workers[i].start(t)
	}
	server := together(t, workers)[0]
	faults := []func(){
		func() { r.kill(); r.start(t) },
		func() { server.kill(); server.start(t) },
		func() { r.kill(); server.kill(); r.start(t); server.start(t) },
	}
	for _, w := range workers {
		if w != server {
			faults = append(faults, func() { w.kill(); w.start(t) })
		}
	}
	part := *messages / len(faults)
	for i, fault := range faults {
		add(t, db, i*part, (i+1)*part)
		natstest.Eventually(t, "messages arrive", func() bool {
			n, err := db.XLen(t.Context(), "out").Result()
			return err == nil && int(n) > i*part
		})
		fault()
	}
	begin := time.Now()
	seen := map[string]bool{}
	last, entries := "-", 0
	for ctx := within(t, 2*time.Minute); len(seen) < part*len(faults); {
		found, err := db.XRange(ctx, "out", last, "+").Result()
		if ctx.Err() != nil {
			t.Fatalf("%d of %d messages arrived: %v", len(seen), part*len(faults), err)
		}
		for _, e := range found {
			var o order
			if err := json.Unmarshal([]byte(e.Values["Body"].(string)), &o); err != nil {
				t.Fatal(err)
			}
			seen[o.N] = true
			last = "(" + e.ID
			entries++
		}
	}
	t.Logf("%d messages, %d of them twice; the last ones after %v", len(seen), entries-len(seen), time.Since(begin))
}

// add adds entries until Redis has acknowledged them.
func add(t *testing.T, db *goredis.Client, from, to int) {
	t.Helper()
	natstest.Eventually(t, "Redis stores entries", func() bool {
		_, err := db.Pipelined(t.Context(), func(p goredis.Pipeliner) error {
			for n := from; n < to; n++ {
				p.XAdd(t.Context(), &goredis.XAddArgs{Stream: "in", Values: []any{"n", n}})
			}
			return nil
		})
		return err == nil
	})
}

// node returns a node on a NATS server in memory. It joins when the test has registered its handlers.
func newNode(t *testing.T) *cluster.Node {
	t.Helper()
	node, err := cluster.New(natstest.Memory(t).Dial(t), cluster.Config{Cluster: "shop", Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	return node
}

func join(t *testing.T, node *cluster.Node) {
	t.Helper()
	if err := node.Join(within(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
}

func TestImportKeepsOrderAndID(t *testing.T) {
	t.Parallel()
	db := startRedis(t).client(t)
	node := newNode(t)
	redis.Import(node, db, "in:1", "catga", func(e goredis.XMessage) (cluster.Target, cluster.Message) {
		if _, m := orderOf(e); m != nil {
			return cluster.Key("all"), m
		}
		return nil, nil
	})
	got := make(chan string, 10)
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[order]) error {
		got <- m.ID + " " + m.Body.N
		return nil
	})
	var want []string
	for i := range 5 {
		field := "n"
		if i == 2 {
			field = "other" // is left out
		}
		id, err := db.XAdd(t.Context(), &goredis.XAddArgs{Stream: "in:1", Values: []any{field, i}}).Result()
		if err != nil {
			t.Fatal(err)
		}
		if i != 2 {
			want = append(want, fmt.Sprintf("in:1/%s %d", id, i))
		}
	}
	// The node that led before has read an entry that was deleted then.
	gone, err := db.XAdd(t.Context(), &goredis.XAddArgs{Stream: "in:1", Values: []any{"n", 9}}).Result()
	if err == nil {
		err = db.XGroupCreate(t.Context(), "in:1", "catga", "0").Err()
	}
	if err == nil {
		err = db.XReadGroup(t.Context(), &goredis.XReadGroupArgs{Group: "catga", Consumer: "shop", Streams: []string{"in:1", ">"}}).Err()
	}
	if err == nil {
		err = db.XDel(t.Context(), "in:1", gone).Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	join(t, node)
	for _, w := range want {
		if g := <-got; g != w {
			t.Errorf("%s, want %s", g, w)
		}
	}
	natstest.Eventually(t, "all are acked", func() bool {
		p, err := db.XPending(t.Context(), "in:1", "catga").Result()
		return err == nil && p.Count == 0
	})
}

func TestChannels(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	db := r.client(t)
	node := newNode(t)
	redis.Subscribe(node, db, "in", func(payload string) (cluster.Target, cluster.Message) {
		return cluster.Any(), order{payload}
	})
	redis.Publish(node, db, "order", "out")
	join(t, node)
	sub := db.Subscribe(t.Context(), "out")
	defer sub.Close()
	if _, err := sub.Receive(t.Context()); err != nil { // it listens
		t.Fatal(err)
	}
	natstest.Eventually(t, "the node listens", func() bool {
		n, err := db.Publish(t.Context(), "in", "7").Result()
		return err == nil && n == 1
	})
	m, err := sub.ReceiveMessage(within(t, 10*time.Second))
	if err != nil || !strings.Contains(m.Payload, `"7"`) {
		t.Errorf("%v, %v", m, err)
	}
	r.kill()
	if err := node.Send(t.Context(), cluster.Any(), order{"8"}); err != nil {
		t.Fatal(err)
	}
	var dead []string
	natstest.Eventually(t, "the message is a dead letter", func() bool {
		for l, err := range node.DeadLetters().List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			dead = append(dead, string(l.Message.Data))
		}
		return len(dead) > 0
	})
	if len(dead) != 1 || !strings.Contains(dead[0], `"8"`) {
		t.Errorf("dead letters: %q", dead)
	}
}

// fakeStream answers the commands of an import in place of Redis, with one pending entry. Like go-redis, it checks the
// context only before it sends a command.
type fakeStream struct {
	beforeAck func()
	isAcked   atomic.Bool
}

func (*fakeStream) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (*fakeStream) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}

func (s *fakeStream) ProcessHook(goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		if read, ok := cmd.(*goredis.XStreamSliceCmd); ok && !s.isAcked.Load() {
			read.SetVal([]goredis.XStream{{Messages: []goredis.XMessage{{ID: "1-0", Values: map[string]any{"n": "1"}}}}})
			return nil
		}
		if cmd.Name() == "xack" {
			s.beforeAck()
			s.isAcked.Store(ctx.Err() == nil)
		}
		cmd.SetErr(errors.New("the fake stream has no reply"))
		return cmd.Err()
	}
}

func TestLeaveFinishesTheBatchOfAnImport(t *testing.T) {
	for delay, wantAck := range map[time.Duration]bool{100 * time.Millisecond: true, time.Minute: false} {
		natstest.Bubble(t, func(t *testing.T) {
			acking := make(chan struct{}, 1)
			stream := &fakeStream{beforeAck: func() {
				acking <- struct{}{}
				time.Sleep(delay) // The time is fake.
			}}
			db := goredis.NewClient(&goredis.Options{Addr: "127.0.0.1:0"})
			defer db.Close()
			db.AddHook(stream)
			node := newNode(t)
			redis.Import(node, db, "in", "catga", orderOf)
			cluster.Handle(node, func(context.Context, *cluster.Msg[order]) error { return nil })
			join(t, node)

			<-acking
			began := time.Now()
			err := node.Leave(t.Context())
			if took := time.Since(began); err != nil || took > 2500*time.Millisecond || stream.isAcked.Load() != wantAck {
				t.Errorf("XACK takes %v: Leave returned %v after %v, and acked = %v, want nil within 2.5s and %v",
					delay, err, took, stream.isAcked.Load(), wantAck)
			}
			time.Sleep(delay) // The abandoned call returns, in fake time.
		})
	}
}

package redis_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/redis"
)

// losing loses the connection once, before an answer with the word "lost" arrives.
type losing struct {
	net.Conn
	done *atomic.Bool
}

func (c losing) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if bytes.Contains(b[:n], []byte("lost")) && !c.done.Swap(true) {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

func importTo(t *testing.T, db *goredis.Client) <-chan string {
	t.Helper()
	node := newNode(t)
	redis.Import(node, db, "in", "catga", orderOf)
	got := make(chan string, 10)
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[order]) error {
		got <- m.Body.N
		return nil
	})
	join(t, node)
	return got
}

// Redis has given an entry to the consumer, but its answer is lost. go-redis asks again, and gets the next entry.
func TestImportWhenAnAnswerIsLost(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	var lost atomic.Bool
	db := goredis.NewClient(&goredis.Options{Addr: r.addr, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
		return losing{conn, &lost}, err
	}})
	t.Cleanup(func() { _ = db.Close() })
	got := importTo(t, db)
	for _, n := range []string{"first", "lost", "last"} {
		if err := r.client(t).XAdd(t.Context(), &goredis.XAddArgs{Stream: "in", Values: []any{"n", n}}).Err(); err != nil {
			t.Fatal(err)
		}
		select {
		case g := <-got:
			if g != n {
				natstest.Violationf(t, "%s arrives instead of %s", g, n)
			}
		case <-time.After(20 * time.Second):
			p, err := r.client(t).XPending(t.Context(), "in", "catga").Result()
			t.Errorf("%s does not arrive: %+v, %v", n, p, err)
		}
	}
	if !lost.Load() {
		t.Error("no answer was lost")
	}
}

// A full Redis refuses new groups, but the import of what is there goes on.
func TestImportFromAFullRedis(t *testing.T) {
	t.Parallel()
	db := startRedis(t).client(t)
	err := db.XAdd(t.Context(), &goredis.XAddArgs{Stream: "in", Values: []any{"n", "1"}}).Err()
	if err == nil {
		err = db.XGroupCreate(t.Context(), "in", "catga", "0").Err()
	}
	if err == nil {
		err = db.ConfigSet(t.Context(), "maxmemory", "1").Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-importTo(t, db):
	case <-time.After(20 * time.Second):
		t.Error("the entry does not arrive")
	}
}

package cases_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
)

// newCounter returns a node that counts the tasks that it handles.
func newCounter(t *testing.T, nc *nats.Conn, cfg cluster.Config, handled *atomic.Int64, opts ...cluster.HandleOption) *cluster.Node {
	t.Helper()
	cfg.Cluster, cfg.MaxBytes = "shop", 8<<20
	n, err := cluster.New(nc, cfg)
	check(t, err)
	t.Cleanup(func() { _ = n.Close() })
	cluster.Handle(n, func(context.Context, *cluster.Msg[task]) error { handled.Add(1); return nil }, opts...)
	return n
}

func TestLanesNeedTheirStreamAndPermissions(t *testing.T) {
	current, err := cluster.Permissions(cluster.Config{Cluster: "shop"})
	check(t, err)
	earlier := current
	isForLanes := func(subject string) bool { return strings.Contains(strings.ToLower(subject), "lane") }
	earlier.Publish = slices.DeleteFunc(slices.Clone(current.Publish), isForLanes)
	earlier.Subscribe = slices.DeleteFunc(slices.Clone(current.Subscribe), isForLanes)
	srv := natstest.Start(t, natstest.ConfigText(fmt.Sprintf(
		"authorization { users: [\n{user: current, password: pw, %s}\n{user: earlier, password: pw, %s}\n] }", current, earlier)))
	old, nc := natstest.Dial(t, srv.URL(), nats.UserInfo("earlier", "pw")), natstest.Dial(t, srv.URL(), nats.UserInfo("current", "pw"))
	ctx, lanes := t.Context(), cluster.PerLane(nil)
	var handled atomic.Int64

	plain := newCounter(t, old, cluster.Config{}, &handled)
	check(t, plain.Join(ctx))
	_, err = plain.Overview(ctx)
	check(t, errors.Join(err, plain.Leave(ctx), old.LastError()))
	if err := newCounter(t, old, cluster.Config{}, &handled, lanes).Join(ctx); !errors.Is(err, cluster.ErrDenied) ||
		!strings.Contains(err.Error(), "catga_shop_LANES") {
		t.Errorf("without the permissions, Join returns %v", err)
	}
	if err := newCounter(t, nc, cluster.Config{NoProvision: true}, &handled, lanes).Join(ctx); !errors.Is(err, cluster.ErrMissing) ||
		!strings.Contains(err.Error(), "catga_shop_LANES") {
		t.Errorf("without the stream, Join returns %v", err)
	}

	n := newCounter(t, nc, cluster.Config{}, &handled, lanes)
	check(t, n.Join(ctx))
	check(t, errors.Join(n.Send(ctx, cluster.Lane("x"), task{}), n.Send(ctx, cluster.Any(), task{})))
	natstest.Eventually(t, "both messages are handled", func() bool { return handled.Load() == 2 })
	_, err = n.Overview(ctx)
	check(t, errors.Join(err, n.Leave(ctx), nc.LastError()))
}

func TestRestoredLanesContinueWhereTheyWere(t *testing.T) {
	natstest.Scenario(t)
	ctx, backup := t.Context(), t.TempDir()
	startServer := func() *embedded.Server {
		srv, err := embedded.Start(ctx, embedded.Config{Dir: t.TempDir()})
		check(t, err)
		t.Cleanup(func() { _ = srv.Close() })
		return srv
	}
	var handled atomic.Int64
	first := startServer()
	n := newCounter(t, first.Conn(), cluster.Config{}, &handled, sameLimit(cluster.LaneLimit{Rate: 1, Per: time.Hour, Burst: 3}))
	check(t, n.Join(ctx))
	for _, lane := range []string{"x", "y"} {
		check(t, n.SendBatch(ctx, cluster.Lane(lane), slices.Repeat([]cluster.Message{task{}}, 10)))
	}
	natstest.Eventually(t, "both lanes have used their bursts", func() bool { return handled.Load() == 6 })
	check(t, n.Leave(ctx))
	check(t, admin.Backup(ctx, first, backup))

	second := startServer()
	check(t, admin.Restore(ctx, second, backup))
	n = newCounter(t, second.Conn(), cluster.Config{}, &handled, cluster.PerLane(nil))
	check(t, n.Join(ctx))
	natstest.Eventually(t, "the rest is handled", func() bool { return handled.Load() >= 20 })
	if check(t, n.Leave(ctx)); handled.Load() != 20 {
		natstest.Violationf(t, "20 messages have run %d times", handled.Load())
	}
}

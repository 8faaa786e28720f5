package cluster_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// startNode joins the cluster "shop", or observes it if register is nil.
func startNode(t *testing.T, nc *nats.Conn, cfg cluster.Config, register func(*cluster.Node)) *cluster.Node {
	t.Helper()
	cfg.Cluster = "shop"
	n, err := cluster.New(nc, cfg)
	noError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	if register == nil {
		noError(t, n.Observe(t.Context()))
		return n
	}
	register(n)
	noError(t, n.Join(t.Context()))
	return n
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func handleGreetings(n *cluster.Node) {
	cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error { return nil })
}

func TestConfigStreamsAppliesToNewStreams(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		want := map[string]cluster.StreamLimits{
			"members":        {MaxBytes: 2 << 20, MaxAge: -1},
			"later":          {MaxBytes: 3 << 20, MaxAge: -1},
			"mail":           {MaxBytes: 4 << 20, MaxAge: -1, MaxPerSubject: 9},
			"dead":           {MaxBytes: 5 << 20, MaxAge: -1},
			"topics":         {MaxBytes: 6 << 20, MaxAge: time.Hour, MaxPerSubject: 7},
			"jobs":           {MaxBytes: 7 << 20, MaxAge: -1},
			"state.accounts": {MaxBytes: 8 << 20, MaxAge: time.Hour},
		}
		ctx := t.Context()
		n := startNode(t, natstest.Memory(t).Dial(t), cluster.Config{MaxBytes: 1 << 20, Streams: want}, handleGreetings)
		noError(t, n.Send(ctx, cluster.Topic("news"), greeting{}))
		noError(t, jobs.Start(ctx, n, "j", cluster.Any(), greeting{}, cluster.After(time.Hour)))
		_, err := state.Open[int](ctx, n, "accounts")
		noError(t, err)

		for name, limits := range want {
			s, err := n.Streams().Get(ctx, name)
			noError(t, err)
			if limits.MaxPerSubject == 0 {
				s.Limits.MaxPerSubject = 0
			}
			if s.Limits != limits {
				t.Errorf("%s has the limits %+v, want %+v", name, s.Limits, limits)
			}
		}
		all, err := n.Streams().List(ctx)
		noError(t, err)
		if i := slices.IndexFunc(all, func(s cluster.Stream) bool { return s.Name == "work" }); all[i].Limits.MaxBytes != 1<<20 {
			t.Errorf("got %+v, want the size of Config.MaxBytes", all[i])
		}
	})
}

func TestConfigStreamsRefusesUnsafeLimits(t *testing.T) {
	_, err := cluster.New(&nats.Conn{}, cluster.Config{Cluster: "shop", Streams: map[string]cluster.StreamLimits{
		"queue": {}, "work": {MaxAge: time.Hour}, "dead": {MaxAge: time.Second}, "later": {MaxPerSubject: 1},
		"keys": {MaxBytes: -1}, "catga_shop_MAIL": {},
	}})
	for _, want := range []string{
		`unknown stream "queue"`, "work: it cannot have an age limit", "dead: an age limit of 1s", "later: its limit",
		"keys: a size limit", `short name "mail"`,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestStreamsUpdateDiscardsOnlyIfForced(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, server := t.Context(), natstest.Memory(t)
		n := startNode(t, server.Dial(t), cluster.Config{}, nil)
		for range 20 {
			noError(t, n.Send(ctx, cluster.Topic("news"), greeting{strings.Repeat("x", 100<<10)}))
		}
		time.Sleep(3 * time.Minute) // The messages must exceed the age limit.
		for _, l := range []cluster.StreamLimits{{MaxBytes: 1 << 20}, {MaxAge: 2 * time.Minute}, {MaxPerSubject: 19}} {
			_, err := n.Streams().Update(ctx, "topics", l)
			if !errors.Is(err, cluster.ErrWouldDiscard) || cluster.HTTPStatus(err) != http.StatusConflict {
				t.Errorf("%+v: got %v, want ErrWouldDiscard", l, err)
			}
		}
		fitting := cluster.StreamLimits{MaxBytes: 3 << 20, MaxAge: time.Hour, MaxPerSubject: 20}
		if s, err := n.Streams().Update(ctx, "catga_shop_TOPICS", fitting); err != nil || s.Limits != fitting || s.Messages != 20 {
			t.Errorf("got %+v, %v", s, err)
		}
		if s, err := n.Streams().ForceUpdate(ctx, "topics", cluster.StreamLimits{MaxPerSubject: 5}); err != nil || s.Messages != 5 {
			t.Errorf("got %+v, %v, want 5 messages", s, err)
		}
		if _, err := n.Streams().Update(ctx, "jobs", fitting); !errors.Is(err, cluster.ErrMissing) {
			t.Errorf("got %v, want ErrMissing", err)
		}
		if _, err := n.Streams().Update(ctx, "work", cluster.StreamLimits{MaxBytes: 1 << 60}); err == nil {
			t.Error("a size beyond the storage of NATS was accepted")
		}
		_, err := n.Streams().Update(ctx, "mail", cluster.StreamLimits{MaxPerSubject: 1e6})
		noError(t, err)
		startNode(t, server.Dial(t), cluster.Config{}, handleGreetings) // A node accepts the changed streams.
	})
}

func TestStreamsUpgrade(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n := startNode(t, natstest.Memory(t).Dial(t), cluster.Config{}, nil)
		js, _ := jetstream.New(n.Conn())
		later, err := js.Stream(ctx, "catga_shop_LATER")
		noError(t, err)
		old := later.CachedInfo().Config
		old.AllowMsgTTL = false
		noError(t, js.DeleteStream(ctx, old.Name))
		_, err = js.CreateStream(ctx, old)
		noError(t, err)
		for _, want := range [][]string{{"later"}, nil} {
			if got, err := n.Streams().Upgrade(ctx); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		}
	})
}

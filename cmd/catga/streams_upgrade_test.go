package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type imported struct{ Text string }

func (imported) Kind() string { return "imported" }

// The permissions that the previous release has generated do not allow a purge of the events.
func TestEventsAreProtectedBeforeAndAfterStreamsUpgrade(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const purge, subscription = "$JS.API.STREAM.PURGE.catga_shop_EVENTS", "search.on.imported"
	grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	grants.Publish = slices.DeleteFunc(grants.Publish, func(s string) bool { return s == purge })
	srv := natstest.Start(t, natstest.ConfigText(fmt.Sprintf(
		`authorization { users: [{user: old, password: pw, %s}, {user: new, password: pw}] }`, grants)))

	var handled atomic.Int64
	join := func(user string) *cluster.Node {
		n, err := cluster.New(natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw")), cluster.Config{
			Cluster: "shop", Node: user, Log: slog.New(slog.DiscardHandler),
			Streams: map[string]cluster.StreamLimits{"events": {MaxBytes: 1 << 20}},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		cluster.Subscribe(n, "search", func(context.Context, *cluster.Msg[imported]) error {
			handled.Add(1)
			return nil
		})
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		return n
	}

	old := join("old")
	var accepted int64
	publish := func(count int, timeout time.Duration) error {
		for range count {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			err := old.Publish(ctx, imported{strings.Repeat("x", 20<<10)})
			cancel()
			if err != nil {
				return err
			}
			accepted++
		}
		return nil
	}
	awaitHandled := func() {
		t.Helper()
		natstest.Eventually(t, "every accepted event is handled", func() bool { return handled.Load() >= accepted })
	}

	if err := old.Pause(subscription); err != nil {
		t.Fatal(err)
	}
	if err := publish(60, time.Minute); !errors.Is(err, cluster.ErrFull) || !strings.Contains(err.Error(), subscription) || accepted < 36 {
		t.Fatalf("Publish() = %v after %d events, want ErrFull for %s from three quarters of 50 on", err, accepted, subscription)
	}
	if err := old.Resume(subscription); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the group makes progress", func() bool { return publish(1, time.Minute) == nil })
	if err := publish(100, time.Minute); err != nil {
		t.Fatalf("with a running group: %v", err)
	}
	awaitHandled()

	upgrade := func(user string) result {
		url := strings.Replace(srv.URL(), "://", "://"+user+":pw@", 1)
		return catga(t.Context(), "", "streams", "upgrade", "--server", url, "--cluster", "shop", "--timeout=30s")
	}
	if r := upgrade("old"); r.code == 0 || !strings.Contains(r.err, purge) {
		t.Errorf("upgrade without the permission: %+v, want an error that names %s", r, purge)
	}
	if r := upgrade("new"); r.code == 0 || !strings.Contains(r.err, `["old"]`) {
		t.Errorf("upgrade beside a member without the permission: %+v, want an error that names it", r)
	}
	if err := old.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r := upgrade("new"); r.code != 0 || !strings.Contains(r.out, "Upgraded events") || !strings.Contains(r.err, "--discard=old") {
		t.Errorf("upgrade: %+v, want the step for a rollback", r)
	}

	// The upgrade cannot know of a program that only publishes.
	if old, err = cluster.New(old.Conn(), cluster.Config{Cluster: "shop"}); err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if err := errors.Join(old.Observe(t.Context()), publish(60, time.Minute)); !errors.Is(err, cluster.ErrFull) ||
		!strings.Contains(err.Error(), purge) {
		t.Fatalf("Publish() = %v, want ErrFull that names %s", err, purge)
	}
	join("new")
	natstest.Eventually(t, "the subscriber frees the stream", func() bool { return publish(1, time.Minute) == nil })
	if err := publish(12, time.Minute); err != nil {
		t.Fatalf("beside a subscriber that may purge: %v", err)
	}
	awaitHandled()
}

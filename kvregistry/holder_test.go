package kvregistry

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// joinRegistry returns a registry that has joined the cluster "test" over its own connection.
func joinRegistry(t *testing.T, m *natstest.Mem, cfg Config) *Registry {
	t.Helper()
	cfg.Cluster = "test"
	r, err := New(m.Dial(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	if err := r.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

func mustAcquire(t *testing.T, r *Registry, name string) *Term {
	t.Helper()
	term, err := r.acquirePermit(t.Context(), lockRequest{name: name, permits: 1, wait: time.Minute}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return term
}

// A node that reconnects may have missed the notification of a release, so it does not wait for the next poll.
func TestReleaseMissedDuringReconnect(t *testing.T) {
	for name, waitForRelease := range map[string]func(context.Context, *Registry){
		"Lock": func(ctx context.Context, r *Registry) {
			_ = r.Lock(ctx, "name", 1, func(context.Context, *Term) error { return nil })
		},
		"WatchHolder": func(ctx context.Context, r *Registry) {
			for h := range r.WatchHolder(ctx, "name") {
				if h.Node == "" {
					return
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				m := natstest.Memory(t)
				a, b := joinRegistry(t, m, Config{Node: "a"}), joinRegistry(t, m, Config{Node: "b"})
				mustAcquire(t, a, "name")
				done := make(chan struct{})
				go func() {
					defer close(done)
					waitForRelease(t.Context(), b)
				}()
				time.Sleep(time.Second)
				// A purge frees the lock without a notification.
				if _, err := a.nc.Request("$JS.API.STREAM.PURGE.KV_catga-locks_test", nil, time.Second); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				select {
				case <-done:
					t.Fatal("returned before the reconnect")
				default:
				}
				if err := b.nc.ForceReconnect(); err != nil {
					t.Fatal(err)
				}
				select {
				case <-done:
				case <-time.After(lockPollInterval / 4):
					t.Error("still waiting for a lock that is free")
				}
			})
		})
	}
}

// A lock that changes hands while the locks are being listed does not appear with two holders.
func TestLocksAreListedOnce(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r := joinRegistry(t, natstest.Memory(t), Config{Node: "a"})
		term := mustAcquire(t, r, "busy")
		mustAcquire(t, r, "quiet")
		var keys []string
		for m, err := range r.store.Locks(t.Context()) {
			if keys = append(keys, m.Subject); err != nil || len(keys) > 5 {
				t.Fatal(keys, err)
			}
			r.releaseLock(term)
			term = mustAcquire(t, r, "busy")
		}
		if got := strings.Join(keys, " "); got != "busy.0 quiet.0" {
			t.Errorf("listed %s", got)
		}
	})
}

func TestWatchHolderReportsInvalidName(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var log strings.Builder
		errorsOnly := slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})
		r := joinRegistry(t, natstest.Memory(t), Config{Node: "a", Log: slog.New(errorsOnly)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for h := range r.WatchHolder(ctx, strings.Repeat("billing/eu", 301)) {
			t.Errorf("yielded %+v", h)
		}
		if !strings.Contains(log.String(), "billing/eu") {
			t.Errorf("logged %q", log.String())
		}
	})
}

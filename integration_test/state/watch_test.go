package state_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// A copy that Watch maintains loses the keys that vanish without a tombstone.
func TestWatchReportsRemovedKeys(t *testing.T) {
	type env struct {
		js     jetstream.JetStream
		stream jetstream.Stream
		cfg    jetstream.StreamConfig
		update func(key string)
	}
	expire := func(markerTTL time.Duration) func(context.Context, env) error {
		return func(ctx context.Context, e env) error {
			e.cfg.MaxAge, e.cfg.Duplicates = 8*time.Second, time.Second
			e.cfg.SubjectDeleteMarkerTTL, e.cfg.AllowMsgTTL = markerTTL, markerTTL > 0
			_, err := e.js.UpdateStream(ctx, e.cfg)
			time.Sleep(4 * time.Second) // Only the key that is written next outlives the test.
			e.update("b")
			return err
		}
	}
	for name, c := range map[string]struct {
		remove func(context.Context, env) error
		want   []string
	}{
		"expiry":         {expire(0), []string{"b"}},
		"expiry markers": {expire(time.Minute), []string{"b"}},
		"purge":          {func(ctx context.Context, e env) error { return e.stream.Purge(ctx) }, nil},
		"purge of one key": {func(ctx context.Context, e env) error {
			return e.stream.Purge(ctx, jetstream.WithPurgeSubject("$KV."+bucket+".b"))
		}, []string{"a", "c"}},
		"recreated": {func(ctx context.Context, e env) error {
			if err := e.js.DeleteStream(ctx, e.cfg.Name); err != nil {
				return err
			}
			_, err := e.js.CreateStream(ctx, e.cfg)
			e.update("d")
			return err
		}, []string{"d"}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				s := accounts(t, nc)
				e := env{update: func(key string) {
					if _, err := s.Update(t.Context(), key, pay(1)); err != nil {
						t.Error(err)
					}
				}}
				for _, key := range []string{"a", "b", "c"} {
					e.update(key)
				}
				memory := map[string]account{}
				ctx, cancel := context.WithCancel(t.Context())
				var watching sync.WaitGroup
				defer watching.Wait()
				defer cancel()
				watching.Go(func() {
					for c, err := range s.Watch(ctx) {
						if err != nil {
							t.Error(err)
						}
						if memory[c.Key] = c.Value; c.Deleted {
							delete(memory, c.Key)
						}
					}
				})
				time.Sleep(1500 * time.Millisecond) // The watcher catches up, and is between two polls.
				var err error
				if e.js, err = jetstream.New(nc); err == nil {
					e.stream, err = e.js.Stream(ctx, "KV_"+bucket)
				}
				if err == nil {
					e.cfg = e.stream.CachedInfo().Config
					err = c.remove(ctx, e)
				}
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(6 * time.Second) // The keys expire, and the watcher polls.
				cancel()
				watching.Wait()
				if got := slices.Sorted(maps.Keys(memory)); !slices.Equal(got, c.want) {
					t.Errorf("the copy has %q, want %q", got, c.want)
				}
			})
		})
	}
}

// The server's fast path for a scan needs the filter ">". With a narrower one, All and Watch take quadratic time.
func TestScansUseTheLinearFilter(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := accounts(t, nc)
		if _, err := s.Update(t.Context(), "ann", pay(1)); err != nil {
			t.Fatal(err)
		}
		requests, err := nc.SubscribeSync("$JS.API.DIRECT.GET.>")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.All(t.Context()); err != nil {
			t.Fatal(err)
		}
		m, err := requests.NextMsg(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		contains(t, fmt.Errorf("%s", m.Data), `"next_by_subj":"\u003e"`)
	})
}

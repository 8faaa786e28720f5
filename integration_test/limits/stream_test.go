//go:build long

package limits_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// The checkpoints of consumer groups share KEYS with the keyed messages.
func TestGroupsCheckpointWhileKeysIsFull(t *testing.T) {
	onOneAndThree(t, "", func(l *lab) {
		subscribe := func(n *cluster.Node) {
			cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[paid]) error {
				l.count(m.Body.Name)
				return nil
			})
		}
		a := l.join("a", subscribe)
		l.fillWithBacklog(a, cluster.Key("k"))
		for i := range 20 {
			l.must(a.Publish(l.ctx(), paid{name("event", i)}))
			l.awaitRuns(name("event", i), 1)
		}
		l.must(a.Leave(l.ctx()))
		b := l.join("b", subscribe)
		l.must(b.Publish(l.ctx(), paid{"last"}))
		l.awaitRuns("last", 1)
		l.wantNoRepeats()
	})
}

// A successor learns from the checkpoint how often a message has failed.
func TestDispatchersCheckpointWhileTheirStreamIsFull(t *testing.T) {
	onOneAndThree(t, "", func(l *lab) {
		fail, attempts := make(chan struct{}), make(chan int, 100)
		handle := func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error {
				<-fail
				attempts <- m.Attempt
				l.count(n.ID())
				return errors.New("not yet")
			})
		}
		a := l.join("a", handle)
		l.must(a.Send(l.ctx(), cluster.Key("failing"), task{}))
		l.fillWithBacklog(a, cluster.Key("k"))
		close(fail)
		l.awaitRuns("a", 2)
		l.must(a.Leave(l.ctx()))
		l.join("b", handle)
		l.awaitRuns("b", 1)
		if first, second, third := <-attempts, <-attempts, <-attempts; third < 2 {
			l.Errorf("the attempts are %d, %d and %d", first, second, third)
		}
	})
}

// New messages of another kind take the space that a failed message has left in its stream.
func TestRetriesReturnToAFullStream(t *testing.T) {
	for what, to := range map[string]cluster.Target{"work queue": cluster.Any(), "mailbox": cluster.To("a")} {
		t.Run(what, func(t *testing.T) {
			onOneAndThree(t, "", func(l *lab) {
				full := make(chan struct{})
				a := l.join("a", func(n *cluster.Node) {
					cluster.Handle(n, func(context.Context, *cluster.Msg[task]) error {
						select {
						case <-full:
							l.count("done")
							return nil
						default:
							l.count("failed")
							return errors.New("not yet")
						}
					})
				})
				l.must(a.Send(l.ctx(), to, task{}))
				l.awaitRuns("failed", 1)
				l.fillWithBacklog(a, to)
				close(full)
				for end := time.Now().Add(20 * time.Second); l.counts()["done"] == 0 && time.Now().Before(end); {
					_ = a.Send(l.ctx(), to, filler{})
					time.Sleep(time.Millisecond) // The sender keeps trying.
				}
				if l.counts()["done"] == 0 {
					l.Error("the retry has not run")
				}
			})
		})
	}
}

// A replicated stream needs space for the new value beside the old one, which is more than the reserve of this store.
func TestFullStoreAcceptsValuesThatDoNotGrow(t *testing.T) {
	onOneAndThree(t, "", func(l *lab) {
		n := l.join("a", func(*cluster.Node) {})
		s, err := state.Open[string](l.ctx(), n, "pages")
		l.must(err)
		set := func(key, text string) error {
			_, err := s.Update(l.ctx(), key, func(v *string) error { *v = text; return nil })
			return err
		}
		const pages, size = 6, 120 << 10
		for i := range pages {
			l.must(set(name("page", i), strings.Repeat("x", size)))
		}
		l.fill(func(i int, text string) error { return set(name("key", i), text) })

		var writers sync.WaitGroup
		for i := range pages {
			writers.Go(func() {
				for _, letter := range []string{"a", "b", "c"} {
					if err := set(name("page", i), strings.Repeat(letter, size)); err != nil {
						l.Errorf("replacing a value: %v", err)
					}
				}
			})
		}
		writers.Wait()

		if err := set("new", strings.Repeat("x", 1000)); !errors.Is(err, cluster.ErrFull) {
			l.Errorf("a new key gets %v, want ErrFull", err)
		}
		_, err = n.Streams().Update(l.ctx(), "state.pages", cluster.StreamLimits{MaxBytes: 2 << 20})
		l.must(err)
		l.must(set("new", strings.Repeat("x", 500<<10)))
	})
}

func TestFullStoreExplainsWhyItRefusesAValueThatDoesNotGrow(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	l := &lab{T: t, url: natstest.StartCluster(t, 3).URL()}
	_, err := state.Open[string](l.ctx(), l.join("a", func(*cluster.Node) {}), "pages")
	l.must(err)
	n := must(cluster.New(natstest.Dial(l, l.url), cluster.Config{Cluster: "shop", NoProvision: true}))
	defer n.Close()
	s := must(state.Open[string](l.ctx(), n, "pages"))
	set := func(letter string) error {
		_, err := s.Update(l.ctx(), "index", func(v *string) error { *v = strings.Repeat(letter, 600<<10); return nil })
		return err
	}

	l.must(set("a"))
	if err := set("b"); !errors.Is(err, cluster.ErrFull) || !strings.Contains(err.Error(), "NoProvision") {
		l.Errorf("got %v, want ErrFull with the reason", err)
	}
}

func TestDeleteInAFullStore(t *testing.T) {
	onOneAndThree(t, "", func(l *lab) {
		n := l.join("a", func(*cluster.Node) {})
		s, err := state.Open[string](l.ctx(), n, "notes")
		l.must(err)
		set := func(key, text string) error {
			_, err := s.Update(l.ctx(), key, func(v *string) error { *v = text; return nil })
			return err
		}
		wantGone := func(key string) {
			l.Helper()
			l.must(s.Delete(l.ctx(), key))
			if _, err := s.Get(l.ctx(), key); !errors.Is(err, state.ErrNotFound) {
				l.Errorf("after Delete: %v", err)
			}
		}
		l.must(errors.Join(set("tiny", ""), set("small", "ab")))
		if size := l.fill(func(i int, text string) error { return set(name("key", i), text) }); size < 1<<20*9/10 {
			l.Errorf("a store of 1 MiB has accepted only %d bytes", size)
		}
		l.must(set("small", "a"))
		wantGone("small")

		// An earlier release, or another client, writes up to the last byte.
		js := l.jetStream()
		l.fill(func(i int, text string) error {
			_, err := js.Publish(l.ctx(), "$KV.catga-state_shop_notes."+name("other", i), []byte(text))
			if _, refused := errors.AsType[*jetstream.APIError](err); refused {
				return cluster.ErrFull
			}
			return err
		})
		wantGone("tiny")
		wantGone("key-0")
		wantGone("never-stored")
	})
}

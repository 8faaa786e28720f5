package state_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type numbersTx = state.Tx[int]

func TestTransactSeesItsOwnChanges(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := openNumbers(t, natstest.Memory(t).Dial(t))
		noError(t, setAll(t, s, numbers{"a": 1, "gone": 2}))

		noError(t, s.Transact(t.Context(), func(tx *numbersTx) error {
			a, _ := tx.Get("a")
			tx.Set("b", a+1)
			b, _ := tx.Get("b")
			tx.Set("c", b+1)
			tx.Delete("gone")
			tx.Delete("never")
			if _, err := tx.Get("gone"); !errors.Is(err, state.ErrNotFound) {
				t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
			}
			return nil
		}))
		wantAll(t, s, numbers{"a": 1, "b": 2, "c": 3})
	})
}

func TestFailedRunStoresNothing(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := openNumbers(t, nc)
		js, _ := streamOf(t, nc)
		_, err := js.Publish(t.Context(), "$KV."+bucket+".bad", []byte("no JSON"))
		noError(t, err)

		for text, mistake := range map[string]func(*numbersTx){
			`key "bad"`:        func(tx *numbersTx) { _, _ = tx.Get("bad") },
			"key is empty":     func(tx *numbersTx) { tx.Delete("") },
			"with a unit":      func(tx *numbersTx) { tx.Set("b", 1, state.TTL(1800)) },
			"more than one of": func(tx *numbersTx) { tx.Set("b", 1, state.TTL(time.Hour), state.Permanent()) },
			"use tx.Send":      func(tx *numbersTx) { tx.Set("b", 1, state.By(&cluster.Msg[int]{Key: "b", Seq: 1})) },
			"a result of Pack": func(tx *numbersTx) { tx.Send(cluster.Packed{}) },
			"KeepTTL needs":    func(tx *numbersTx) { tx.Set("b", 1, state.KeepTTL()) },
			"more than 500 keys": func(tx *numbersTx) {
				for key := range series("k", 500, 0) {
					tx.Delete(key)
				}
			},
		} {
			contains(t, s.Transact(t.Context(), func(tx *numbersTx) error {
				tx.Set("a", 1)
				mistake(tx)
				return nil
			}), text)
		}

		own := errors.New("no")
		if err := s.Transact(t.Context(), func(tx *numbersTx) error { tx.Set("a", 1); return own }); err != own { //nolint:errorlint // It must not be wrapped.
			t.Errorf("Transact() = %v, want the function's error", err)
		}

		noError(t, s.Transact(t.Context(), func(tx *numbersTx) error { tx.Set("bad", 7); return nil }))
		wantAll(t, s, numbers{"bad": 7})
	})
}

func TestFunctionNeverSeesTwoMoments(t *testing.T) {
	for _, earlierReads := range []int{0, 10} {
		natstest.Bubble(t, func(t *testing.T) {
			srv := natstest.Memory(t)
			s, rival := openNumbers(t, srv.Dial(t)), openNumbers(t, srv.Dial(t))
			noError(t, transfer(t, rival, "a", "b"))

			runs := 0
			noError(t, s.Transact(t.Context(), func(tx *numbersTx) error {
				for key := range series("other", earlierReads, 0) {
					_, _ = tx.Get(key)
				}
				a, _ := tx.Get("a")
				if runs++; runs == 1 {
					noError(t, transfer(t, rival, "a", "b"))
				}
				if b, err := tx.Get("b"); err == nil && a+b != 0 {
					t.Errorf("the function sees %d and %d, want a sum of 0", a, b)
				}
				return nil
			}))
			if runs != 2 {
				t.Errorf("the function has run %d times, want 2", runs)
			}
		})
	}
}

func TestTransactPreventsWriteSkew(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		s, rival := openNumbers(t, srv.Dial(t)), openNumbers(t, srv.Dial(t))
		claim := func(s *state.Store[int], own, other string, meanwhile func() error) error {
			return s.Transact(t.Context(), func(tx *numbersTx) error {
				if _, err := tx.Get(other); err != nil {
					tx.Set(own, 1)
				}
				return meanwhile()
			})
		}

		noError(t, claim(s, "a", "b", sync.OnceValue(func() error { return claim(rival, "b", "a", func() error { return nil }) })))
		wantAll(t, s, numbers{"b": 1})
	})
}

type receipt struct{ Cents int }

func (receipt) Kind() string { return "receipt" }

func TestTransactSendsWithoutAWrite(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		got := make(chan int, 10)
		c := clustertest.New(t)
		node := c.Node("a", func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[receipt]) error {
				got <- m.Body.Cents
				return nil
			})
		})
		s, err := state.Open[int](t.Context(), node, "accounts")
		noError(t, errors.Join(err, setAll(t, s, numbers{"ann": 7})))

		for want, keys := range map[int][]string{0: nil, 7: {"ann"}} {
			noError(t, s.Transact(t.Context(), func(tx *numbersTx) error {
				var r receipt
				for _, key := range keys {
					r.Cents, _ = tx.Get(key)
				}
				packed, err := node.Pack(t.Context(), cluster.Any(), r)
				tx.Send(packed...)
				return err
			}))
			if cents := <-got; cents != want {
				t.Errorf("got a receipt of %d, want %d", cents, want)
			}
		}
	})
}

func TestReadersOfAKeyDoNotConflict(t *testing.T) {
	natstest.Scenario(t)
	const nodes, transactions, changes = 8, 3000, 5
	c := natstest.StartCluster(t, 3)
	var stores []*state.Store[int]
	for range nodes + 1 {
		stores = append(stores, openNumbers(t, natstest.Dial(t, c.URL())))
	}
	writer := stores[nodes]
	noError(t, increment(t, writer, "tenant"))

	var started, runs atomic.Int64
	var isWritten atomic.Bool
	var calling sync.WaitGroup
	for caller := range 8 * nodes {
		calling.Go(func() {
			for i := started.Add(1); i <= transactions || !isWritten.Load(); i = started.Add(1) {
				err := stores[caller%nodes].Transact(t.Context(), func(tx *numbersTx) error {
					runs.Add(1)
					version, err := tx.Get("tenant")
					tx.Set(fmt.Sprint("incident.", i), version)
					return err
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}

	natstest.Eventually(t, "the readers", func() bool { return started.Load() > transactions/10 })
	for range changes {
		if err := increment(t, writer, "tenant"); err != nil {
			t.Errorf("the writer got no turn: %v", err)
		}
	}
	isWritten.Store(true)
	calling.Wait()

	// Each change can cost each caller a conflict, and a further run after it has queued.
	if repeats, limit := runs.Load()-started.Load(), int64(2*changes*8*nodes); repeats > limit {
		t.Errorf("%d runs were repeated, want at most %d", repeats, limit)
	}
}

func TestErrorAfterContentionSaysSo(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		stores := openAtADistance(t, 2)
		for i := range 20 { // The deadline falls into different steps of an attempt.
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond+time.Duration(i)*time.Millisecond)
			err := stores[0].Transact(ctx, func(tx *numbersTx) error {
				n, _ := tx.Get("hot")
				tx.Set("hot", n)
				return increment(t, stores[1], "hot")
			})
			cancel()

			contains(t, err, "too many concurrent changes")
			if strings.Contains(err.Error(), "no answer") {
				t.Errorf("%v blames NATS", err)
			}
		}
	})
}

// describeLifetime returns "refused", "not found", "permanent", or the time until the value of a key expires.
func describeLifetime(t *testing.T, s *state.Store[int], key string, writeErr error) string {
	t.Helper()
	switch {
	case errors.Is(writeErr, state.ErrNotFound):
		return "not found"
	case writeErr != nil:
		contains(t, writeErr, "TTL")
		return "refused"
	}

	page, err := s.Range(t.Context(), state.Query{Prefix: key, Limit: 1})
	noError(t, err)
	if page[0].Expires.IsZero() {
		return "permanent"
	}
	return time.Until(page[0].Expires).String()
}

func TestLifetimesAreExplicit(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := openNumbers(t, natstest.Memory(t).Dial(t))
		const key = "k"
		writes := map[string]func(value int, opts ...state.Option) error{
			"Update": func(value int, opts ...state.Option) error {
				return errorOf(s.Update(t.Context(), key, func(v *int) error { *v = value; return nil }, opts...))
			},
			"UpdateMany": func(value int, opts ...state.Option) error { return setAll(t, s, numbers{key: value}, opts...) },
			"Set": func(value int, opts ...state.Option) error {
				return s.Transact(t.Context(), func(tx *numbersTx) error { tx.Set(key, value, opts...); return nil })
			},
		}

		for _, row := range []struct {
			opts []state.Option
			// These are for no value, a permanent one and an expiring one.
			want, unchanged [3]string
		}{
			{nil, [3]string{"permanent", "permanent", "refused"}, [3]string{"permanent", "permanent", "59m0s"}},
			{[]state.Option{state.TTL(time.Second, key)}, [3]string{"1s", "1s", "1s"}, [3]string{"1s", "refused", "refused"}},
			{[]state.Option{state.KeepTTL(key)}, [3]string{"not found", "permanent", "59m0s"}, [3]string{"not found", "permanent", "59m0s"}},
			{[]state.Option{state.Permanent(key)}, [3]string{"permanent", "permanent", "permanent"}, [3]string{"permanent", "permanent", "refused"}},
		} {
			for i, stored := range [][]state.Option{nil, {state.Permanent()}, {state.TTL(time.Hour)}} {
				for name, write := range writes {
					for _, value := range []int{1, 2} {
						noError(t, s.Delete(t.Context(), key))
						if stored != nil {
							noError(t, writes["Set"](1, stored...))
						}
						time.Sleep(time.Minute) // A renewal would move the deadline.

						want := row.want[i]
						if name == "UpdateMany" && value == 1 {
							want = row.unchanged[i]
						}
						if got := describeLifetime(t, s, key, write(value, row.opts...)); got != want {
							t.Errorf("%s of %d in column %d of the row %v: got %s, want %s", name, value, i, row.want, got, want)
						}
					}
				}
			}
		}
	})
}

func TestLifetimesWithinATransaction(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		s := openNumbers(t, natstest.Memory(t).Dial(t))
		set := func(opts ...state.Option) func(*numbersTx) { return func(tx *numbersTx) { tx.Set("k", 1, opts...) } }
		remove := func(tx *numbersTx) { tx.Delete("k") }

		for i, c := range []struct {
			first, second func(*numbersTx)
			want          string
		}{
			{remove, set(), "permanent"},
			{remove, set(state.KeepTTL()), "not found"},
			{set(state.TTL(time.Minute)), set(), "refused"},
			{set(state.TTL(time.Minute)), set(state.KeepTTL()), "1m0s"},
			{set(state.Permanent()), set(), "permanent"},
			{set(state.KeepTTL()), set(), "refused"},
			{set(state.KeepTTL()), set(state.KeepTTL()), "1h0m0s"},
		} {
			noError(t, s.Transact(t.Context(), func(tx *numbersTx) error { set(state.TTL(time.Hour))(tx); return nil }))
			err := s.Transact(t.Context(), func(tx *numbersTx) error {
				c.first(tx)
				c.second(tx)
				return nil
			})
			if got := describeLifetime(t, s, "k", err); got != c.want {
				t.Errorf("case %d: got %s, want %s", i, got, c.want)
			}
		}
	})
}

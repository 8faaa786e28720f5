package state_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/state"
)

func toNumbers(page []state.Entry[int], err error) (numbers, error) {
	values := numbers{}
	for _, e := range page {
		values[e.Key] = e.Value
	}
	return values, err
}

func wantRange(t *testing.T, s *state.Store[int], want numbers) {
	t.Helper()
	if got, err := toNumbers(s.Range(t.Context(), state.Query{Limit: len(want) + 10})); err != nil || !maps.Equal(got, want) {
		t.Errorf("Range() = %v, %v, want %v", got, err, want)
	}
}

// changeKeys calls change for n keys with a prefix, in transactions.
func changeKeys[T any](t *testing.T, s *state.Store[T], prefix string, n int, change func(tx *state.Tx[T], key string)) {
	t.Helper()
	for first := 0; first < n; first += 250 {
		noError(t, s.Transact(t.Context(), func(tx *state.Tx[T]) error {
			for i := first; i < min(first+250, n); i++ {
				change(tx, fmt.Sprintf("%s%05d", prefix, i))
			}
			return nil
		}))
	}
}

func countReceived(nc *nats.Conn, do func()) (messages, bytes int) {
	before := nc.Stats()
	do()
	after := nc.Stats()
	return int(after.InMsgs - before.InMsgs), int(after.InBytes - before.InBytes)
}

// The keys have every kind of dot, and bytes whose order differs from that of their escapes.
func TestRangeAgreesWithAModel(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		writer, reader := openNumbers(t, srv.Dial(t)), openNumbers(t, srv.Dial(t))
		random := rand.New(rand.NewPCG(natstest.Seed(), 0))
		text := func(least int) (s string) {
			for range least + random.IntN(3) {
				s += []string{"a", "b", ".", ".", "~", " ", "\xff"}[random.IntN(7)]
			}
			return s
		}

		model, deadlines := numbers{}, map[string]time.Time{}
		for step := range 1500 {
			key := text(1)
			delete(model, key)
			delete(deadlines, key)
			switch random.IntN(4) {
			case 0:
				noError(t, writer.Delete(t.Context(), key))
			case 1:
				noError(t, setAll(t, writer, numbers{key: step}, state.TTL(1500*time.Millisecond, key)))
				model[key], deadlines[key] = step, time.Now().Add(1500*time.Millisecond)
			default:
				noError(t, setAll(t, writer, numbers{key: step}, state.Permanent(key)))
				model[key] = step
			}
			if step%20 == 0 {
				time.Sleep(time.Second) // Values expire, and NATS removes some.
			}
			maps.DeleteFunc(model, func(key string, _ int) bool { return !deadlines[key].IsZero() && time.Now().After(deadlines[key]) })

			q := state.Query{Prefix: text(0), After: text(0), Limit: 1 + random.IntN(8), Reverse: random.IntN(2) == 0}
			page, err := reader.Range(t.Context(), q)
			noError(t, err)

			var got []string
			for _, e := range page {
				got = append(got, fmt.Sprintf("%q=%d", e.Key, e.Value))
			}
			if want := selectPage(model, q); !slices.Equal(got, want) {
				t.Fatalf("step %d: Range(%#v) = %v, want %v", step, q, got, want)
			}
		}
	})
}

func selectPage(model numbers, q state.Query) (page []string) {
	keys := slices.Sorted(maps.Keys(model))
	if q.Reverse {
		slices.Reverse(keys)
	}

	for _, key := range keys {
		isAfter := q.After == "" || (key != q.After && (key < q.After) == q.Reverse)
		if isAfter && strings.HasPrefix(key, q.Prefix) && len(page) < q.Limit {
			page = append(page, fmt.Sprintf("%q=%d", key, model[key]))
		}
	}
	return page
}

func TestRangeReadsOnlyItsPage(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const keys, valueBytes, limit = 2000, 1000, 10
		srv := natstest.Memory(t)
		writer, _ := openLogged[string](t, srv.Dial(t))
		changeKeys(t, writer, "order-", keys, func(tx *state.Tx[string], key string) { tx.Set(key, strings.Repeat("x", valueBytes)) })

		nc := srv.Dial(t)
		reader, _ := openLogged[string](t, nc)
		readPage := func() {
			if page, err := reader.Range(t.Context(), state.Query{Prefix: "order-01", Limit: limit}); err != nil || len(page) != limit {
				t.Fatalf("Range() has %d entries (%v), want %d", len(page), err, limit)
			}
		}

		const pageBytes, nameBytes = 2 * limit * valueBytes, 60 * keys
		for _, step := range []struct {
			idle        time.Duration
			least, most int
		}{
			{0, nameBytes / 2, pageBytes + nameBytes},
			{4 * time.Minute, 0, pageBytes},
			{4 * time.Minute, 0, pageBytes},
			{6 * time.Minute, nameBytes / 2, pageBytes + nameBytes},
		} {
			time.Sleep(step.idle) // The node drops an idle index.
			if _, got := countReceived(nc, readPage); got < step.least || got > step.most {
				t.Errorf("a page after %v takes %d bytes, want %d to %d", step.idle, got, step.least, step.most)
			}
		}
	})
}

func TestDeletedKeysAreNotReadAgain(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		writer := openNumbers(t, srv.Dial(t))
		changeKeys(t, writer, "a.", 1500, func(tx *state.Tx[int], key string) { tx.Set(key, 1) })
		changeKeys(t, writer, "a.", 1497, (*state.Tx[int]).Delete)

		for name, read := range map[string]func(*state.Store[int]) (numbers, error){
			"WithPrefix": func(s *state.Store[int]) (numbers, error) { return s.WithPrefix(t.Context(), "a.") },
			"Range": func(s *state.Store[int]) (numbers, error) {
				return toNumbers(s.Range(t.Context(), state.Query{Prefix: "a.", Limit: 5}))
			},
		} {
			nc := srv.Dial(t)
			s := openNumbers(t, nc)
			for call := range 3 {
				got, _ := countReceived(nc, func() {
					if values, err := read(s); err != nil || len(values) != 3 {
						t.Errorf("%s() = %v, %v, want 3 values", name, values, err)
					}
				})
				if call == 2 && got > 10 {
					t.Errorf("the third call of %s reads %d messages, want at most 10", name, got)
				}
			}
		}
	})
}

func TestRangeReportsMistakes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		s := openNumbers(t, nc)
		for text, q := range map[string]state.Query{"the limit is 0": {}, "prefix is too long": {Prefix: strings.Repeat("a", 1001), Limit: 1}} {
			_, err := s.Range(t.Context(), q)
			contains(t, err, text)
			if got := cluster.HTTPStatus(err); got != http.StatusBadRequest {
				t.Errorf("HTTPStatus(%v) = %d, want 400", err, got)
			}
		}

		js, _ := streamOf(t, nc)
		_, err := js.Publish(t.Context(), "$KV."+bucket+".bad=key", []byte("no JSON"))
		noError(t, errors.Join(err, increment(t, s, "good")))
		got, err := toNumbers(s.Range(t.Context(), state.Query{Limit: 5}))
		contains(t, err, `"bad=key"`)
		if !maps.Equal(got, numbers{"good": 1}) {
			t.Errorf("Range() = %v, want the value that can be decoded", got)
		}
	})
}

func TestRangeSurvivesALeaderARestoreAndAPurge(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	// Each index has dropped the key "old", and has not seen "new".
	prepare := func(t *testing.T, url string, backUp func()) (writer, reader *state.Store[int]) {
		t.Helper()
		writer, reader = openNumbers(t, natstest.Dial(t, url)), openNumbers(t, natstest.Dial(t, url))
		noError(t, setAll(t, writer, numbers{"kept": 1, "old": 1}))
		backUp()
		noError(t, writer.Delete(t.Context(), "old"))
		wantRange(t, reader, numbers{"kept": 1})
		return writer, reader
	}
	addNew := func(t *testing.T, s *state.Store[int]) {
		t.Helper()
		for _, key := range []string{"new", "newer"} {
			natstest.Eventually(t, "a write", func() bool { return setAll(t, s, numbers{key: 1}) == nil })
		}
	}

	t.Run("leader", func(t *testing.T) {
		c := natstest.StartCluster(t, 3)
		writer, reader := prepare(t, c.URL(), func() {})
		c.Servers[findLeader(t, c, "KV_"+bucket)].Kill()
		addNew(t, writer)
		wantRange(t, reader, numbers{"kept": 1, "new": 1, "newer": 1})
	})

	t.Run("restore", func(t *testing.T) {
		srv, backup := natstest.Start(t), t.TempDir()
		writer, reader := prepare(t, srv.URL(), func() {
			srv.Stop(t)
			noError(t, os.CopyFS(backup, os.DirFS(srv.StoreDir())))
			srv.Restart(t)
		})
		srv.Kill()
		noError(t, errors.Join(os.RemoveAll(srv.StoreDir()), os.CopyFS(srv.StoreDir(), os.DirFS(backup))))
		srv.Restart(t)
		addNew(t, writer)
		wantRange(t, reader, numbers{"kept": 1, "old": 1, "new": 1, "newer": 1})
	})

	t.Run("purge", func(t *testing.T) {
		srv := natstest.Start(t)
		writer, reader := prepare(t, srv.URL(), func() {})
		js, stream := streamOf(t, natstest.Dial(t, srv.URL()))
		noError(t, stream.Purge(t.Context()))
		wantRange(t, reader, numbers{})
		noError(t, setAll(t, writer, numbers{"kept": 2}))
		wantRange(t, reader, numbers{"kept": 2})

		noError(t, js.DeleteStream(t.Context(), "KV_"+bucket))
		want := series("k", 20, 1)
		noError(t, setAll(t, openNumbers(t, natstest.Dial(t, srv.URL())), want))
		wantRange(t, reader, want)
	})
}

// A value moves to an earlier key while the reply to one request of a Range is lost.
func TestRangeMissesNoKeyAfterALostReply(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		srv, err := testbed.Start(t.Context(), testbed.Config{})
		noError(t, err)
		t.Cleanup(srv.Close)
		writer := openNumbers(t, srv.Conn())
		noError(t, setAll(t, writer, numbers{"a": 1, "k99": 2}))

		for skip := 0; ; skip++ {
			link := srv.NewLink(fmt.Sprint("reader-", skip))
			reader := openNumbers(t, natstest.Dial(t, "", nats.InProcessServer(link)))
			from, to := fmt.Sprint("k", 99-skip), fmt.Sprint("k", 98-skip)
			moved := make(chan error, 1)
			srv.SetTrap(testbed.Trap{
				Link: link, Skip: skip, Effect: testbed.LoseReply,
				Match: func(p testbed.Publish) bool { return strings.HasSuffix(p.Subject, bucket) },
				OnStrike: func(*testbed.Link, testbed.Publish) {
					moved <- writer.Transact(t.Context(), func(tx *state.Tx[int]) error {
						tx.Delete(from)
						tx.Set(to, 2)
						return nil
					})
				},
			})

			got, err := toNumbers(reader.Range(t.Context(), state.Query{Limit: 10}))
			if isMoment := maps.Equal(got, numbers{"a": 1, from: 2}) || maps.Equal(got, numbers{"a": 1, to: 2}); err != nil || !isMoment {
				t.Fatalf("Range() = %v, %v after losing reply %d, want a and one of %s and %s", got, err, skip, from, to)
			}
			if len(moved) == 0 { // The call has no further request.
				if skip < 2 {
					t.Errorf("Range has made %d requests, want at least a listing and a read", skip)
				}
				return
			}
			noError(t, <-moved)
			wantRange(t, reader, numbers{"a": 1, to: 2})
		}
	})
}

func TestLargeReadsAdaptToASlowLink(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), testbed.Config{})
		noError(t, err)
		t.Cleanup(server.Close)
		link := server.NewLink("node")
		nc, err := nats.Connect("", nats.InProcessServer(link))
		noError(t, err)
		t.Cleanup(nc.Close)

		const keys = 4000
		s, _ := openLogged[string](t, nc)
		changeKeys(t, s, "a.", keys, func(tx *state.Tx[string], key string) { tx.Set(key, strings.Repeat("x", 1000)) })
		link.SetBandwidth(4_000_000)

		read := make(chan int)
		go func() {
			all, _ := s.All(t.Context()) // The count reveals an error.
			read <- len(all)
		}()
		for {
			select {
			case got := <-read:
				if got != keys {
					t.Errorf("All() has %d values, want %d", got, keys)
				}
				return
			case <-time.After(100 * time.Millisecond):
			}

			if waited, err := nc.RTT(); err != nil || waited > time.Second {
				t.Errorf("a ping waits %v behind the pages (%v), want at most a second", waited, err)
			}
		}
	})
}

package state_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// twoUsers has a default user, and one who may only read.
const twoUsers = `
	no_auth_user: node
	authorization {users: [
		{user: node, password: x}
		{user: reader, password: x, permissions {publish {deny: ["$KV.>", "$JS.API.STREAM.MSG.DELETE.>"]}}}
	]}`

// The padding makes a scan take several pages, which come from any replica.
func TestNoReaderSeesHalfATransaction(t *testing.T) {
	const keys, writers, reads = 300, 4, 5
	c := natstest.StartCluster(t, 3, natstest.ConfigText(twoUsers))
	s := openNumbers(t, natstest.Dial(t, c.URL()))
	reader := openNumbers(t, natstest.Dial(t, c.URL(), nats.UserInfo("reader", "x")))
	noError(t, setAll(t, s, series("a.", keys, 0)))
	js, _ := streamOf(t, natstest.Dial(t, c.URL()))
	for key, padded := range series("$KV."+bucket+".a.padding.", 6, fmt.Appendf(nil, "%900000d", 0)) {
		_, err := js.Publish(t.Context(), key, padded)
		noError(t, err)
	}

	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	for w := range writers {
		writing.Go(func() {
			for i := w; ctx.Err() == nil; i += 7 {
				err := errors.Join(transfer(t, s, fmt.Sprint("a.", i%keys), fmt.Sprint("a.", (i+keys/2)%keys)), transfer(t, s, "x", "y"))
				if err != nil && !errors.Is(err, cluster.ErrUnknown) {
					t.Error(err)
				}
			}
		})
	}

	check := func(values numbers, err error) {
		t.Helper()
		noError(t, err)
		checkBalance(t)(values)
	}
	watched := cachePrefix(t, reader, "a.", checkBalance(t))
	for range reads {
		for _, s := range []*state.Store[int]{s, reader} {
			check(s.All(ctx))
			check(s.WithPrefix(ctx, "a."))
			check(toNumbers(s.Range(ctx, state.Query{Prefix: "a.", Limit: 2 * keys})))
			check(s.UpdateMany(ctx, []string{"x", "y"}, func(numbers) error { return nil }))
		}
	}
	stop()
	writing.Wait()

	want, err := s.WithPrefix(t.Context(), "a.")
	noError(t, err)
	natstest.Eventually(t, "the copy equals the store", func() bool { return watched.equals(want) })
}

func TestUserWhoMayOnlyReadSeesAnExpiry(t *testing.T) {
	srv := natstest.Start(t, natstest.ConfigText(twoUsers))
	s := openNumbers(t, natstest.Dial(t, srv.URL()))
	reader := openNumbers(t, natstest.Dial(t, srv.URL(), nats.UserInfo("reader", "x")))
	noError(t, increment(t, s, "s.1")) // The server never removes a key that was once permanent.

	caches := []*cache{cacheAll(t, reader), cachePrefix(t, reader, "s.", nil)}
	awaitCaches(t, caches, numbers{"s.1": 1})
	noError(t, increment(t, s, "s.1", state.TTL(100*time.Millisecond)))

	awaitCaches(t, caches, numbers{})
	wantAll(t, reader, numbers{})
}

func awaitCaches(t *testing.T, caches []*cache, want numbers) {
	t.Helper()
	for i, c := range caches {
		natstest.Eventually(t, fmt.Sprintf("copy %d is %.100s", i, fmt.Sprint(want)), func() bool { return c.equals(want) })
	}
}

func TestOnlyALoneReplicaInAClusterRefusesTransactions(t *testing.T) {
	s, err := open[int](t, natstest.Dial(t, natstest.StartCluster(t, 3).URL()), cluster.Config{Replicas: 1})
	noError(t, err)
	if err := transfer(t, s, "ann", "bob"); !errors.Is(err, cluster.ErrDiffers) {
		t.Errorf("a transaction with one replica = %v, want ErrDiffers", err)
	}
	noError(t, setAll(t, s, numbers{"ann": 1}))
	wantAll(t, s, numbers{"ann": 1})

	_, leaf := natstest.StartLeaf(t)
	noError(t, transfer(t, openNumbers(t, natstest.Dial(t, leaf.URL())), "ann", "bob"))
}

// An earlier copy of the server's directory stands in for a power cut.
func TestWatchersNoticeLostWrites(t *testing.T) {
	srv := natstest.Start(t)
	proxy := natstest.NewProxy(t, srv.URL())
	s := openNumbers(t, natstest.Dial(t, srv.URL()))
	want := series("p.", 500, 1)
	noError(t, setAll(t, s, want))

	nc := natstest.Dial(t, proxy.URL())
	watched := openNumbers(t, nc)
	caches := []*cache{cacheAll(t, watched), cachePrefix(t, watched, "p.", nil)}
	awaitCaches(t, caches, want)
	time.Sleep(100 * time.Millisecond) // The watchers finish their reads.

	before := nc.Stats().InMsgs
	synced := t.TempDir()
	srv.Stop(t)
	noError(t, os.CopyFS(synced, os.DirFS(srv.StoreDir())))
	srv.Restart(t)

	withLost := maps.Clone(want)
	withLost["p.lost"] = 1
	noError(t, increment(t, s, "p.lost"))
	awaitCaches(t, caches, withLost)
	if got := nc.Stats().InMsgs - before; got >= 500 {
		t.Errorf("the watchers have received %d messages after a restart that lost nothing, want no scan", got)
	}

	proxy.Refuse()
	srv.Kill()
	noError(t, os.RemoveAll(srv.StoreDir()))
	noError(t, os.CopyFS(srv.StoreDir(), os.DirFS(synced)))
	srv.Restart(t)
	for _, key := range []string{"p.reused", "p.later"} {
		want[key] = 1
		noError(t, increment(t, s, key))
	}

	proxy.Accept()
	awaitCaches(t, caches, want)
}

// A server checks its own limit before each message of a batch, so it can stop in the middle.
func TestSplitTransactionIsNeitherAcceptedNorRefused(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText("jetstream {max_file_store: 8MB}")).URL())
	s, err := open[string](t, nc, cluster.Config{MaxBytes: 2 << 20})
	noError(t, err)

	js, _ := streamOf(t, nc)
	natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "logs"})
	for range 81 { // This leaves about 90 KiB.
		_, err := js.Publish(t.Context(), "logs", make([]byte, 100<<10))
		noError(t, err)
	}

	commitErr := setAll(t, s, series("k", 10, strings.Repeat("x", 20<<10)))
	stored, err := s.All(t.Context())
	noError(t, err)

	if len(stored) == 0 || len(stored) == 10 {
		t.Fatalf("NATS has stored %d of 10 values (%v), want a part: revise the known limit", len(stored), commitErr)
	}
	if !errors.Is(commitErr, cluster.ErrUnknown) || errors.Is(commitErr, cluster.ErrFull) {
		t.Errorf("UpdateMany() = %v, want only ErrUnknown", commitErr)
	}
	contains(t, commitErr, "only a part")
}

func TestConcurrentUpdatesFillAnAccount(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText(`
		jetstream {sync_interval: always}
		accounts {A {jetstream {max_file: 4MB}, users: [{user: node}]}}
		no_auth_user: node`)).URL())
	s, err := open[string](t, nc, cluster.Config{MaxBytes: 3 << 20})
	noError(t, err)

	js, _ := streamOf(t, nc)
	natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "logs"})
	for range 6 { // This leaves about 1 MiB.
		_, err := js.Publish(t.Context(), "logs", make([]byte, 500<<10))
		noError(t, err)
	}

	var results sync.Map
	var running sync.WaitGroup
	value := strings.Repeat("x", 300)
	for caller := range 300 {
		running.Go(func() {
			var err error
			for i := 0; err == nil; i++ {
				key := fmt.Sprint(caller, ".", i)
				_, err = s.Update(t.Context(), key, func(v *string) error {
					*v += value
					return nil
				})
				results.Store(key, err)
			}
		})
	}
	running.Wait()

	stored, err := s.All(t.Context())
	noError(t, err)
	for key, result := range results.Range {
		got := stored[key.(string)]
		err, _ := result.(error)
		switch {
		case err == nil && got == value:
		case errors.Is(err, cluster.ErrFull) && got == "":
		case errors.Is(err, cluster.ErrUnknown) && len(got) <= len(value): // A busy disk can cause a timeout.
		default:
			t.Errorf("Update(%q) = %v and has stored %d bytes, want the value once, or ErrFull and none", key, err, len(got))
		}
	}
}

// The headers of a batch would stay in each value, and a power failure during one can destroy the values that it replaces.
func TestConcurrentUpdatesShareNoBatch(t *testing.T) {
	natstest.Scenario(t)
	const callers, rounds = 256, 4
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText(`jetstream {sync_interval: always}`)).URL())
	s, err := open[int](t, nc, cluster.Config{})
	noError(t, err)

	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for round := range rounds {
				_ = increment(t, s, fmt.Sprint(caller, ".", round)) // A busy disk can cause a timeout.
			}
		})
	}
	running.Wait()

	_, stream := streamOf(t, nc)
	info, err := stream.Info(t.Context())
	noError(t, err)
	if info.State.Msgs == 0 {
		t.Fatal("got no stored values, want some")
	}
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
		m, err := stream.GetMsg(t.Context(), seq)
		noError(t, err)
		if write.IsFromBatch(m.Header) {
			t.Fatalf("%s has the headers %v, want none of a batch", m.Subject, m.Header)
		}
	}
}

func TestFortyNodesCommitToOneServer(t *testing.T) {
	natstest.Slow(t)
	const nodes, callers, rounds = 40, 8, 10
	srv := natstest.Start(t, natstest.ConfigText("jetstream {sync_interval: always}"))

	want := numbers{}
	start := make(chan struct{})
	var running sync.WaitGroup
	for i := range nodes {
		node, err := cluster.New(natstest.Dial(t, srv.URL()), cluster.Config{Cluster: "shop"})
		noError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		noError(t, node.Join(t.Context()))
		s, err := state.Open[int](t.Context(), node, "accounts")
		noError(t, err)

		for caller := range callers {
			from, to := fmt.Sprint("from.", i, ".", caller), fmt.Sprint("to.", i, ".", caller)
			want[from], want[to] = -rounds, rounds
			running.Go(func() {
				err := node.Lock(t.Context(), from, func(held context.Context, _ cluster.Term) (err error) {
					select {
					case <-start:
					case <-held.Done():
					}
					for range rounds {
						err = errors.Join(err, transfer(t, s, from, to))
					}
					return errors.Join(err, held.Err())
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
	}

	close(start)
	running.Wait()
	wantAll(t, openNumbers(t, natstest.Dial(t, srv.URL())), want)
}

package state_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type account struct{ Cents int }

func pay(cents int) func(*account) error {
	return func(a *account) error { a.Cents += cents; return nil }
}

// open opens the store "accounts" of a cluster "shop", with a node that need not join.
func open[T any](t *testing.T, nc *nats.Conn, cfg cluster.Config) (*state.Store[T], error) {
	t.Helper()
	cfg.Cluster = "shop"
	n, err := cluster.New(nc, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return state.Open[T](t.Context(), n, "accounts")
}

func accounts(t *testing.T, nc *nats.Conn) *state.Store[account] {
	t.Helper()
	s, err := open[account](t, nc, cluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// contains checks that err has all of these texts.
func contains(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v does not say %q", err, text)
		}
	}
}

const bucket = "catga-state_shop_accounts"

// Every key works but the empty one, and everybody sees the same values.
func TestKeysAndValues(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	one, two := accounts(t, nc), accounts(t, nc)
	want := map[string]account{}
	for i, key := range []string{"ann", "ann@example.com", "ann smith", "a.b", "a..b", ".", "*", ">", "ä/ö", "=40"} {
		want[key] = account{i}
		if a, err := one.Update(t.Context(), key, pay(i)); err != nil || a.Cents != i {
			t.Errorf("%q: %v, %v", key, a, err)
		}
		if a, err := two.Get(t.Context(), key); err != nil || a.Cents != i {
			t.Errorf("%q: %v, %v", key, a, err)
		}
	}
	for i := range 700 { // more than a page
		key := fmt.Sprint("more ", i)
		want[key] = account{1}
		if _, err := one.Update(t.Context(), key, pay(1)); err != nil {
			t.Fatal(err)
		}
	}
	delete(want, "ann")
	if err := two.Delete(t.Context(), "ann"); err != nil {
		t.Error(err)
	}
	for _, s := range []*state.Store[account]{one, two} {
		if all, err := s.All(t.Context()); err != nil || !maps.Equal(all, want) {
			t.Errorf("%v, %v", all, err)
		}
	}
	if _, err := one.Get(t.Context(), "ann"); !errors.Is(err, state.ErrNotFound) {
		t.Error(err)
	}
	if a, err := one.Update(t.Context(), "ann", pay(3)); err != nil || a.Cents != 3 {
		t.Errorf("after Delete: %v, %v", a, err)
	}

	_, err := one.Get(t.Context(), "")
	contains(t, err, "get", "the key is empty")
	_, err = one.Update(t.Context(), "", pay(1))
	contains(t, err, "update", "the key is empty")
	contains(t, one.Delete(t.Context(), strings.Repeat("x", 2000)), "delete", "too long")
	if err := one.Delete(t.Context(), "nobody"); err != nil {
		t.Errorf("there is nothing to delete: %v", err)
	}
}

// A memory that begins with All and goes on with Watch misses nothing, also not what was deleted in between.
func TestMemoryOfAllValues(t *testing.T) {
	t.Parallel()
	s := accounts(t, natstest.Memory(t).Dial(t))
	update := func(key string, cents int) {
		t.Helper()
		if _, err := s.Update(t.Context(), key, pay(cents)); err != nil {
			t.Fatal(err)
		}
	}
	update("ann", 1)
	update("bob", 2)
	memory, err := s.All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(t.Context(), "ann"); err != nil {
		t.Fatal(err)
	}
	update("bob", 5)
	update("carol", 3)
	for c, err := range s.Watch(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if memory[c.Key] = c.Value; c.Deleted {
			delete(memory, c.Key)
		}
		if c.Key == "carol" {
			break
		}
	}
	if want := map[string]account{"bob": {7}, "carol": {3}}; !maps.Equal(memory, want) {
		t.Error(memory)
	}
}

// The nats command and programs in other languages read and write the values.
func TestOtherProgramsUseTheValues(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	s := accounts(t, nc)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	kv, err := js.KeyValue(t.Context(), bucket)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Update(t.Context(), "ann@example.com", pay(5)); err != nil {
		t.Fatal(err)
	}
	if e, err := kv.Get(t.Context(), "ann=40example.com"); err != nil || string(e.Value()) != `{"Cents":5}` {
		t.Error(e, err)
	}
	if _, err := kv.PutString(t.Context(), "bob", `{"Cents": 7}`); err != nil {
		t.Fatal(err)
	}
	if a, err := s.Update(t.Context(), "bob", pay(1)); err != nil || a.Cents != 8 {
		t.Error(a, err)
	}
	if err := kv.Purge(t.Context(), "bob"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get(t.Context(), "bob"); !errors.Is(err, state.ErrNotFound) {
		t.Error(err)
	}

	// An operator removes what deleted keys leave, as "nats kv compact" does.
	if err := kv.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)); err != nil {
		t.Fatal(err)
	}
	if status, err := kv.Status(t.Context()); err != nil || status.Values() != 1 {
		t.Error(status.Values(), err)
	}
	if a, err := s.Update(t.Context(), "bob", pay(2)); err != nil || a.Cents != 2 {
		t.Error(a, err)
	}

	// A value that is no account: the errors name it, and the others are there.
	if _, err := kv.PutString(t.Context(), "bob", `"rich"`); err != nil {
		t.Fatal(err)
	}
	_, err = s.Get(t.Context(), "bob")
	contains(t, err, `"bob"`, bucket, "account")
	_, err = s.Update(t.Context(), "bob", pay(2))
	contains(t, err, `"bob"`, bucket, "account")
	all, err := s.All(t.Context())
	contains(t, err, `"bob"`, bucket, "account")
	if len(all) != 1 || all["ann@example.com"].Cents != 5 {
		t.Error(all)
	}
	for c, err := range s.Watch(t.Context()) {
		if c.Key == "ann@example.com" {
			continue
		}
		if contains(t, err, `"bob"`, bucket, "account"); c.Key != "bob" || c.Deleted {
			t.Errorf("%+v", c)
		}
		break
	}
}

// What cannot be stored is refused at once, and changes nothing.
func TestRefusedChanges(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	s, err := open[string](t, nc, cluster.Config{MaxBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	set := func(key string, size int) error {
		_, err := s.Update(t.Context(), key, func(v *string) error { *v = strings.Repeat("x", size); return nil })
		return err
	}
	limit := int(nc.MaxPayload())
	if err := set("a", limit-500); err != nil {
		t.Errorf("the largest value: %v", err)
	}
	if v, err := s.Get(t.Context(), "a"); err != nil || len(v) != limit-500 {
		t.Error(len(v), err)
	}
	if err := set("a", limit); !errors.Is(err, cluster.ErrTooLarge) {
		t.Error(err)
	}
	mine := errors.New("no")
	v, err := s.Update(t.Context(), "a", func(v *string) error { *v = "y"; return mine })
	if v != "" || err != mine { //nolint:errorlint // it is the same one
		t.Errorf("%.9q, %v", v, err)
	}
	for i := range 10 {
		err = errors.Join(err, set(fmt.Sprint("b", i), 700_000))
	}
	if !errors.Is(err, cluster.ErrFull) {
		t.Error(err)
	}
	contains(t, err, "catga streams set KV_"+bucket+" --max-bytes")
	if v, err := s.Get(t.Context(), "a"); err != nil || len(v) != limit-500 {
		t.Error(len(v), err)
	}
	functions, err := open[func()](t, nc, cluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = functions.Update(t.Context(), "f", func(*func()) error { return nil })
	contains(t, err, `"f"`, "func()")
}

// By lets a message change a value once, in the order of its key.
func TestByCountsAMessageOnce(t *testing.T) {
	t.Parallel()
	s := accounts(t, natstest.Memory(t).Dial(t))
	by := func(key string, fence, seq uint64) state.Option {
		return state.By(&cluster.Msg[entry]{Key: key, Fence: fence, Seq: seq})
	}
	for _, step := range []struct {
		name  string
		by    []state.Option
		ok    bool
		cents int // afterwards
	}{
		{"first", []state.Option{by("ann", 10, 1)}, true, 5},
		{"first again", []state.Option{by("ann", 11, 1)}, true, 5},
		{"second", []state.Option{by("ann", 12, 2)}, true, 10},
		{"without By", nil, true, 15},
		{"second again", []state.Option{by("ann", 13, 2)}, true, 15},
		{"third", []state.Option{by("ann", 14, 3)}, true, 20},
		{"third, from a node that has lost the key", []state.Option{by("ann", 13, 3)}, false, 20},
		{"another key", []state.Option{by("bob", 15, 4)}, false, 20},
		{"no key", []state.Option{by("", 0, 0)}, false, 20},
	} {
		a, err := s.Update(t.Context(), "ann", pay(5), step.by...)
		if (err == nil) != step.ok || step.ok && a.Cents != step.cents {
			t.Errorf("%s: %v, %v", step.name, a, err)
		}
		if a, err := s.Get(t.Context(), "ann"); err != nil || a.Cents != step.cents {
			t.Errorf("%s: %v, %v", step.name, a, err)
		}
	}

	// A deleted value still knows its messages.
	if err := s.Delete(t.Context(), "ann", by("ann", 20, 4)); err != nil {
		t.Error(err)
	}
	for _, seq := range []uint64{3, 4} {
		if a, err := s.Update(t.Context(), "ann", pay(5), by("ann", 21, seq)); err != nil || a.Cents != 0 {
			t.Error(a, err)
		}
	}
	if _, err := s.Get(t.Context(), "ann"); !errors.Is(err, state.ErrNotFound) {
		t.Error(err)
	}
}

// Many processes open a new store at the same moment. It has as many replicas as the cluster of NATS servers allows.
func TestManyOpenAStore(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	var opening sync.WaitGroup
	for range 20 {
		nc := natstest.Dial(t, c.URL())
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		opening.Go(func() {
			s, err := state.Open[account](t.Context(), n, "accounts")
			if err == nil {
				_, err = s.Update(t.Context(), "ann", pay(1))
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	opening.Wait()
	nc := natstest.Dial(t, c.URL())
	if a, err := accounts(t, nc).Get(t.Context(), "ann"); err != nil || a.Cents != 20 {
		t.Error(a, err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := js.Stream(t.Context(), "KV_"+bucket); err != nil || s.CachedInfo().Config.Replicas != 3 {
		t.Error(s, err)
	}
}

// Open says what is wrong.
func TestStoreThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"", "my accounts", "a.b", "*"} {
		_, err := state.Open[account](t.Context(), n, name)
		contains(t, err, "state: open", "store name")
	}
	_, err = open[account](t, nc, cluster.Config{NoProvision: true})
	if !errors.Is(err, cluster.ErrMissing) {
		t.Error(err)
	}
	contains(t, err, "KV_"+bucket, "nats stream add")

	// The store b_c of the cluster a has the name of the store c of the cluster a_b.
	for i, name := range []string{"a b_c", "a_b c"} {
		clusterName, store, _ := strings.Cut(name, " ")
		n, err := cluster.New(nc, cluster.Config{Cluster: clusterName})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := state.Open[account](t.Context(), n, store); (err == nil) != (i == 0) || i > 0 && !errors.Is(err, cluster.ErrDiffers) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A call ends soon if NATS hangs, although its context does not, and an Update says that it may have changed the value.
func TestCallsEndWhileNATSHangs(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	srv := natstest.Start(t)
	s := accounts(t, natstest.Dial(t, srv.URL()))
	if _, err := s.Update(t.Context(), "ann", pay(1)); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	begin := time.Now()
	_, err := s.Update(t.Context(), "ann", func(a *account) error {
		srv.Pause() // between the read and the write
		reading.Go(func() {
			if _, err := s.Get(t.Context(), "bob"); err == nil || errors.Is(err, state.ErrNotFound) {
				t.Error(err)
			}
		})
		a.Cents++
		return nil
	})
	if !errors.Is(err, cluster.ErrUnknown) {
		t.Error(err)
	}
	reading.Wait()
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("it took %v", took)
	}
	srv.Resume()
}

// Hundreds change one value at the same moment, and each change counts. In one process, none has to begin again.
func TestManyChangeOneValue(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, changeOneValue) // In real time, the timeout of an update would measure the machine.
}

func changeOneValue(t *testing.T) {
	nc := natstest.Memory(t).Dial(t)
	const each = 6
	for _, c := range []struct{ processes, callers int }{{1, 300}, {50, 1}} {
		var calling sync.WaitGroup
		var runs atomic.Int64
		key, want := fmt.Sprint(c), c.processes*c.callers*each
		for range c.processes {
			s := accounts(t, nc)
			for range c.callers {
				calling.Go(func() {
					for range each {
						_, err := s.Update(t.Context(), key, func(a *account) error { runs.Add(1); a.Cents++; return nil })
						if err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		calling.Wait()
		if a, err := accounts(t, nc).Get(t.Context(), key); err != nil || a.Cents != want {
			t.Error(a, err)
		}
		if c.processes == 1 && int(runs.Load()) != want {
			t.Errorf("%d runs for %d changes", runs.Load(), want)
		}
	}
}

// A user with the permissions of a node can do everything, and an error names one that is missing.
func TestPermissionsOfAStore(t *testing.T) {
	t.Parallel()
	all, err := cluster.Permissions(cluster.Config{Cluster: "shop", NoProvision: true}, "accounts")
	if err != nil {
		t.Fatal(err)
	}
	need := slices.DeleteFunc(slices.Clone(all.Publish), func(s string) bool {
		// Only a full store needs to delete messages, and without direct gets the leader answers every read.
		return !strings.Contains(s, "catga-state_") || strings.Contains(s, ".MSG.DELETE.") || strings.Contains(s, ".DIRECT.GET.")
	})
	if len(need) != 3 {
		t.Fatalf("%q", need)
	}
	user := func(name string, without string) string {
		g := all
		g.Publish = slices.DeleteFunc(slices.Clone(all.Publish), func(s string) bool { return s == without })
		return fmt.Sprintf("{user: %s, password: pw, %s}\n", name, g)
	}
	var users strings.Builder
	users.WriteString("{user: operator, password: pw}\n" + user("all", ""))
	for i, s := range need {
		users.WriteString(user(fmt.Sprint("without-", i), s))
	}
	srv := natstest.Start(t, natstest.ConfigText("authorization { users: [\n"+users.String()+"] }"))
	accounts(t, natstest.Dial(t, srv.URL(), nats.UserInfo("operator", "pw")))
	use := func(user string) error {
		s, err := open[account](t, natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw")), cluster.Config{NoProvision: true})
		if err != nil {
			return err
		}
		if _, err := s.Update(t.Context(), user, pay(1)); err != nil {
			return err
		}
		if _, err := s.All(t.Context()); err != nil {
			return err
		}
		for _, err := range s.Watch(t.Context()) {
			return err
		}
		return nil
	}
	if err := use("all"); err != nil {
		t.Error(err)
	}
	var using sync.WaitGroup
	for i, s := range need {
		using.Go(func() {
			err := use(fmt.Sprint("without-", i))
			if !errors.Is(err, cluster.ErrDenied) {
				t.Errorf("without %s: %v", s, err)
			}
			contains(t, err, strings.TrimSuffix(s, ">"))
		})
	}
	using.Wait()
}

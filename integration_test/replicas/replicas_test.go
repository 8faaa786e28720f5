//go:build long

// Package replicas_test runs every feature that reads from a stream while NATS gives answers that must not be trusted.
package replicas_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func TestMain(m *testing.M) { natstest.Main(m) }

type item struct{ Round, N int }

type (
	keyed   item
	laned   item
	paid    item
	shipped item
	export  item
	broken  item
)

func (keyed) Kind() string   { return "keyed" }
func (laned) Kind() string   { return "laned" }
func (paid) Kind() string    { return "order.paid" }
func (shipped) Kind() string { return "order.shipped" }
func (export) Kind() string  { return "export" }
func (broken) Kind() string  { return "broken" }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// perRound is the number of messages that a round sends on each path.
const perRound = 100

// shop is an application that uses every kind of stream.
type shop struct {
	dial   func() *nats.Conn
	client *cluster.Node
	stock  *state.Store[int]
	rounds int

	mu      sync.Mutex
	handled map[any]bool
}

func newShop(t *testing.T, url string, opts ...nats.Option) *shop {
	s := &shop{dial: func() *nats.Conn { return natstest.Dial(t, url, opts...) }, handled: map[any]bool{}}
	s.client = s.newNode(t)
	check(t, s.client.Observe(t.Context()))
	var err error
	s.stock, err = state.Open[int](t.Context(), s.client, "stock")
	check(t, err)
	return s
}

func (s *shop) newNode(t *testing.T) *cluster.Node {
	n, err := cluster.New(s.dial(), cluster.Config{Cluster: "shop", MaxBytes: 32 << 20})
	check(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func record[T any](s *shop) func(context.Context, *cluster.Msg[T]) error {
	return func(_ context.Context, m *cluster.Msg[T]) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.handled[m.Body] = true
		return nil
	}
}

func (s *shop) startWorker(t *testing.T) *cluster.Node {
	n := s.newNode(t)
	cluster.Handle(n, record[keyed](s))
	cluster.Handle(n, record[laned](s), cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 1} }))
	cluster.Subscribe(n, "billing", record[paid](s))
	cluster.Subscribe(n, "billing", record[shipped](s))
	cluster.Handle(n, func(context.Context, *cluster.Msg[broken]) error { return cluster.Permanent(errors.New("broken")) })
	jobs.Handle(n, func(context.Context, *cluster.Msg[export]) (int, error) { return 1, nil })
	check(t, n.Join(t.Context()))
	return n
}

// paths returns, for each path with a dispatcher, a function that sends an item and returns the bodies to be handled.
func (s *shop) paths(ctx context.Context) map[string]func(item) ([]any, error) {
	return map[string]func(item) ([]any, error){
		"keys":  func(i item) ([]any, error) { return []any{keyed(i)}, s.client.Send(ctx, cluster.Key("ann"), keyed(i)) },
		"lanes": func(i item) ([]any, error) { return []any{laned(i)}, s.client.Send(ctx, cluster.Lane("ann"), laned(i)) },
		"events": func(i item) ([]any, error) {
			return []any{paid(i), shipped(i)}, errors.Join(s.client.Publish(ctx, paid(i)), s.client.Publish(ctx, shipped(i)))
		},
	}
}

func (s *shop) send(t *testing.T, path func(item) ([]any, error)) (want []any) {
	s.rounds++
	for n := range perRound {
		bodies, err := path(item{s.rounds, n})
		check(t, err)
		want = append(want, bodies...)
	}
	return want
}

func (s *shop) awaitHandled(t *testing.T, want []any) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) { // The tests measure how long this takes.
		s.mu.Lock()
		want = slices.DeleteFunc(want, func(body any) bool { return s.handled[body] })
		s.mu.Unlock()
		if len(want) == 0 {
			return
		}
		if time.Now().After(end) {
			natstest.Violationf(t, "%d messages were not handled, such as %#v", len(want), want[0])
			t.FailNow()
		}
	}
}

// storeRecords stores perRound of everything that searches look for. It needs a worker.
func (s *shop) storeRecords(t *testing.T) {
	ctx := t.Context()
	for n := range perRound {
		id := fmt.Sprint("id-", n)
		_, err := s.stock.Update(ctx, id, func(v *int) error { *v = n; return nil })
		check(t, errors.Join(err,
			jobs.Start(ctx, s.client, id, cluster.Any(), export{N: n}),
			s.client.Send(ctx, cluster.Any(), broken{N: n}),
			s.client.Send(ctx, cluster.Any(), broken{N: n}, cluster.After(time.Hour)),
			s.client.Send(ctx, cluster.Topic("news"), paid{N: n}),
			s.client.Send(ctx, cluster.Topic("other"), paid{N: n})))
		_, err = jobs.Result[int](ctx, s.client, id)
		check(t, err)
	}
	natstest.Eventually(t, "the dead letters are stored", func() bool {
		n, _ := s.searches(ctx)["dead letters"]()
		return n == perRound
	})
}

func count[T any](all func(func(T, error) bool)) (n int, _ error) {
	for _, err := range all {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// searches returns functions that count what storeRecords has stored.
func (s *shop) searches(ctx context.Context) map[string]func() (int, error) {
	return map[string]func() (int, error){
		"dead letters": func() (int, error) { return count(s.client.DeadLetters().Find(ctx, cluster.DeadFilter{})) },
		"delayed":      func() (int, error) { return count(s.client.Queued().Find(ctx, cluster.QueuedFilter{Kind: "broken"})) },
		"topic":        func() (int, error) { return count(cluster.Read[paid](ctx, s.client, "news", cluster.Since(0))) },
		"state": func() (int, error) {
			all, err := s.stock.All(ctx)
			return len(all), err
		},
		"jobs": func() (int, error) {
			page, err := jobs.List(ctx, s.client, jobs.Filter{Limit: 2 * perRound})
			return len(page.Jobs), err
		},
	}
}

func expectComplete(t *testing.T, name string, search func() (int, error)) {
	t.Helper()
	for range 20 {
		if n, err := search(); err != nil {
			t.Fatalf("%s: %v", name, err)
		} else if n != perRound {
			natstest.Violationf(t, "%s: found %d of %d", name, n, perRound)
		}
	}
}

// NATS lets a mirror answer the direct gets of its origin, although it holds only a part of it.
func TestPartialMirrorOfEveryStream(t *testing.T) {
	s := newShop(t, natstest.Start(t).URL())
	worker := s.startWorker(t)
	s.storeRecords(t)
	for _, path := range s.paths(t.Context()) {
		s.awaitHandled(t, s.send(t, path))
	}
	mirrorEveryStream(t, s.client)
	for range 5 {
		check(t, worker.Leave(t.Context())) // The next worker has to read the backlog from the streams.
		var want []any
		for _, path := range s.paths(t.Context()) {
			want = append(want, s.send(t, path)...)
		}
		worker = s.startWorker(t)
		s.awaitHandled(t, want)
	}
	for name, search := range s.searches(t.Context()) {
		expectComplete(t, name, search)
	}
}

// mirrorEveryStream gives each stream a mirror of one of its subjects.
func mirrorEveryStream(t *testing.T, n *cluster.Node) {
	js, err := jetstream.New(n.Conn())
	check(t, err)
	var names []string
	for name := range js.StreamNames(t.Context()).Name() {
		names = append(names, name)
	}
	if len(names) < 12 {
		t.Fatalf("the cluster has only the streams %v", names)
	}
	for _, name := range names {
		origin, err := js.Stream(t.Context(), name)
		check(t, err)
		info, err := origin.Info(t.Context(), jetstream.WithSubjectFilter(">"))
		check(t, err)
		filter := strings.NewReplacer(">", "none", "*", "none").Replace(info.Config.Subjects[0])
		if subjects := slices.Sorted(maps.Keys(info.State.Subjects)); len(subjects) > 0 {
			filter = subjects[len(subjects)-1]
		}
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "MIRROR_" + name, MaxBytes: 8 << 20, Mirror: &jetstream.StreamSource{Name: name, FilterSubject: filter},
		})
		check(t, err)
	}
	time.Sleep(3 * time.Second) // A mirror answers once it has caught up, and does not announce that.
}

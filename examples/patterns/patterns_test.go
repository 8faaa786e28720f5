// Package patterns_test has recipes to copy, each with a test. examples/README.md lists them.
package patterns_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func newNode(t *testing.T, ready func() error) *cluster.Node {
	t.Helper()
	natstest.Scenario(t)
	srv, err := embedded.Start(t.Context(), embedded.Config{})
	if err != nil {
		t.Fatal(err)
	}
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "n", Ready: ready})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(node.Close(), srv.Close()); err != nil {
			t.Error(err)
		}
	})
	return node
}

func join(t *testing.T, node *cluster.Node) {
	t.Helper()
	if err := node.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// A local cache on every node.

// Prices keeps a copy of a state store in memory. With cluster.Config{Ready: prices.Ready}, the readiness probe fails
// until it is loaded.
type Prices struct {
	mu    sync.Mutex
	cents map[string]int // nil until the first load
}

func (p *Prices) Ready() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cents == nil {
		return errors.New("prices are not loaded yet")
	}
	return nil
}

func (p *Prices) Follow(ctx context.Context, store *state.Store[int]) error {
	for batch, err := range store.WatchPrefix(ctx, "") {
		if err != nil { // An outage is no error: WatchPrefix resumes by itself.
			return err
		}
		p.apply(batch)
	}
	return ctx.Err()
}

func (p *Prices) apply(batch []state.Change[int]) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.cents == nil { // The first batch is complete.
		p.cents = map[string]int{}
	}
	for _, change := range batch {
		if change.Deleted {
			delete(p.cents, change.Key)
		} else {
			p.cents[change.Key] = change.Value
		}
	}
}

func TestMapInMemory(t *testing.T) {
	prices := &Prices{}
	node := newNode(t, prices.Ready)
	join(t, node)
	if node.Status().Ready {
		t.Error("ready without the prices")
	}
	store, err := state.Open[int](t.Context(), node, "prices")
	if err != nil {
		t.Fatal(err)
	}
	set := func(cents int) {
		if _, err := store.Update(t.Context(), "tea", func(p *int) error { *p = cents; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	get := func() int {
		prices.mu.Lock()
		defer prices.mu.Unlock()
		return prices.cents["tea"]
	}
	set(300)
	ctx, end := context.WithCancel(t.Context())
	var follow sync.WaitGroup
	follow.Go(func() { _ = prices.Follow(ctx, store) }) // It returns when ctx is canceled.
	natstest.Eventually(t, "it is ready", func() bool { return node.Status().Ready })
	if get() != 300 {
		t.Error("ready with the price", get())
	}
	set(350)
	natstest.Eventually(t, "the new price arrives", func() bool { return get() == 350 })
	if err := store.Delete(t.Context(), "tea"); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "the price is gone", func() bool {
		prices.mu.Lock()
		defer prices.mu.Unlock()
		return len(prices.cents) == 0
	})
	end()
	follow.Wait()
}

// Files.

type MakeThumbnail struct{ Upload string }

func (MakeThumbnail) Kind() string { return "thumbnail.make" }

// openUploads opens a store for files that are too large for a message, in case you have neither S3 nor a shared disk.
// Call it before Join. Store each file, and then start a job with its name, as testFiles does. Let the files expire
// instead of deleting them in the handler, because a redelivery needs them again.
func openUploads(ctx context.Context, node *cluster.Node) (jetstream.ObjectStore, error) {
	err := node.Provision(ctx, jetstream.StreamConfig{
		Name: "OBJ_uploads", Subjects: []string{"$O.uploads.C.>", "$O.uploads.M.>"},
		AllowRollup: true, Discard: jetstream.DiscardNew,
		MaxAge: 7 * 24 * time.Hour, // must exceed the time that a message can wait
	})
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(node.Conn())
	if err != nil {
		return nil, err
	}
	return js.ObjectStore(ctx, "uploads")
}

// retryOnTimeout repeats a request that gets no reply within 10 s.
//
// Replies can be lost when a NATS server fails.
func retryOnTimeout(ctx context.Context, request func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := request(attempt)
		timedOut := attempt.Err() != nil
		cancel()
		if err == nil || !timedOut || ctx.Err() != nil {
			return err
		}
	}
}

func TestFiles(t *testing.T) {
	testFiles(t, newNode(t, nil), func() {})
}

func TestFilesWhileNATSElectsALeader(t *testing.T) {
	natstest.Scenario(t)
	servers := natstest.StartCluster(t, 3)
	nc, err := cluster.Dial(t.Context(), servers.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	testFiles(t, node, func() {
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		s, err := js.Stream(t.Context(), "OBJ_uploads")
		if err != nil {
			t.Fatal(err)
		}
		for _, server := range servers.Servers {
			if server.Name() == s.CachedInfo().Cluster.Leader {
				server.Kill()
			}
		}
	})
}

// testFiles calls fail before it uploads a photo.
func testFiles(t *testing.T, node *cluster.Node, fail func()) {
	t.Helper()
	var uploads jetstream.ObjectStore
	for range 2 { // The second call finds the existing store.
		var err error
		if uploads, err = openUploads(t.Context(), node); err != nil {
			t.Fatal(err)
		}
	}
	seen := make(chan []byte, 1)
	jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[MakeThumbnail]) (int, error) {
		var photo []byte
		err := retryOnTimeout(ctx, func(ctx context.Context) (err error) {
			photo, err = uploads.GetBytes(ctx, m.Body.Upload)
			return err
		})
		if err == nil {
			seen <- photo
		}
		return len(photo), err
	})
	join(t, node)
	fail()
	upload := func(w http.ResponseWriter, r *http.Request) {
		id := rand.Text()
		photo, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 20<<20))
		if err == nil {
			err = retryOnTimeout(r.Context(), func(ctx context.Context) error {
				_, err := uploads.PutBytes(ctx, id, photo)
				return err
			})
		}
		if err == nil {
			err = jobs.Start(r.Context(), node, id, cluster.Any(), MakeThumbnail{Upload: id})
		}
		if err != nil {
			log.Print(err)
			status := cluster.HTTPStatus(err) // 413 if the photo is too large
			http.Error(w, http.StatusText(status), status)
			return
		}
		w.WriteHeader(http.StatusAccepted)
	}
	photo := bytes.Repeat([]byte("photo"), 1_000_000)
	answer := httptest.NewRecorder()
	upload(answer, httptest.NewRequestWithContext(t.Context(), "POST", "/", bytes.NewReader(photo)))
	if answer.Code != http.StatusAccepted {
		t.Fatal(answer.Code, answer.Body)
	}
	if !bytes.Equal(<-seen, photo) {
		t.Error("the handler has read something else")
	}
	answer = httptest.NewRecorder()
	upload(answer, httptest.NewRequestWithContext(t.Context(), "POST", "/", bytes.NewReader(make([]byte, 20<<20+1))))
	if answer.Code != http.StatusRequestEntityTooLarge {
		t.Error(answer.Code, answer.Body)
	}
}

// A rate-limited API.

type Charge struct{ Cents int }

func (Charge) Kind() string { return "card.charge" }

// partner rejects the first request.
type partner struct{ asked []string }

var errTooMany = errors.New("429 Too Many Requests")

func (p *partner) Charge(_ context.Context, id string, _ int) (wait time.Duration, err error) {
	p.asked = append(p.asked, id)
	if len(p.asked) == 1 {
		return 10 * time.Millisecond, errTooMany
	}
	return 0, nil
}

func TestPartnerWithALimit(t *testing.T) {
	node, partner := newNode(t, nil), &partner{}
	done := make(chan string, 1)
	handleCharges(node, func(ctx context.Context, id string, cents int) (time.Duration, error) {
		wait, err := partner.Charge(ctx, id, cents)
		if err == nil {
			done <- id
		}
		return wait, err
	})
	join(t, node)
	if err := node.Send(t.Context(), cluster.Any(), Charge{100}); err != nil {
		t.Fatal(err)
	}
	if id := <-done; !slices.Equal(partner.asked, []string{id, id}) {
		t.Errorf("asked with %q, and done with %q", partner.asked, id)
	}
}

// handleCharges calls a provider that allows four concurrent requests, and sometimes responds with 429. Forever keeps
// those responses from exhausting the retries. For requests per second, add RateLimit.
func handleCharges(node *cluster.Node, charge func(ctx context.Context, id string, cents int) (time.Duration, error)) {
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[Charge]) error {
		wait, err := charge(ctx, m.ID, m.Body.Cents) // m.ID is the idempotency key.
		if wait > 0 {
			return cluster.RetryAfter(wait, err) // 429 Too Many Requests
		}
		return err
	}, cluster.ClusterLimit(4), cluster.TimeLimit(10*time.Second),
		cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever}))
}

// A saga.

type (
	Trip    struct{ To string }
	Booking struct{ Flight, Room string }
)

func (Trip) Kind() string { return "trip.book" }

// agency has a room in Rome only.
type agency struct{ canceled []string }

var errNoRoom = errors.New("no room")

func (a *agency) Flight(_ context.Context, _, to string) (string, error) {
	return "flight to " + to, nil
}

func (a *agency) Room(_ context.Context, _, to string) (string, error) {
	if to != "Rome" {
		return "", errNoRoom
	}
	return "room in " + to, nil
}

func (a *agency) CancelFlight(_ context.Context, flight string) error {
	a.canceled = append(a.canceled, flight)
	return nil
}

func TestSaga(t *testing.T) {
	node, agency := newNode(t, nil), &agency{}
	book := func(ctx context.Context, m *cluster.Msg[Trip]) (Booking, error) {
		flight, err := jobs.Step(ctx, "flight", func(ctx context.Context) (string, error) {
			return agency.Flight(ctx, m.ID, m.Body.To)
		})
		if err != nil {
			return Booking{}, err // The job is retried.
		}
		room, err := jobs.Step(ctx, "room", func(ctx context.Context) (string, error) {
			room, err := agency.Room(ctx, m.ID, m.Body.To)
			if errors.Is(err, errNoRoom) {
				return "", nil // A refusal is a result, so it is checkpointed too.
			}
			return room, err
		})
		if err != nil {
			return Booking{}, err
		}
		if room == "" {
			if err := agency.CancelFlight(ctx, flight); err != nil {
				return Booking{}, err // Both steps are stored, so a retry repeats only this call.
			}
			return Booking{}, &cluster.HandlerError{Code: 409, Message: "no room is available"}
		}
		return Booking{flight, room}, nil
	}
	jobs.Handle(node, book)
	join(t, node)
	for _, to := range []string{"Rome", "Oslo"} {
		if err := jobs.Start(t.Context(), node, to, cluster.Any(), Trip{to}); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := jobs.Result[Booking](t.Context(), node, "Rome"); err != nil || b != (Booking{"flight to Rome", "room in Rome"}) {
		t.Errorf("%+v, %v", b, err)
	}
	_, err := jobs.Result[Booking](t.Context(), node, "Oslo")
	if failed, ok := errors.AsType[*cluster.HandlerError](err); !ok || failed.Code != 409 || !slices.Equal(agency.canceled, []string{"flight to Oslo"}) {
		t.Errorf("%v, and canceled: %q", err, agency.canceled)
	}
}

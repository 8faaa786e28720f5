package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func ExampleListenAndServe() {
	ctx, stop := context.WithCancel(context.Background()) // signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	stop()                                                // as if SIGTERM had arrived
	fmt.Println(cluster.ListenAndServe(ctx, "127.0.0.1:0", http.NotFoundHandler()))
	// Output:
	// <nil>
}

func ExampleHTTPServer_ListenAndServe() {
	ctx, stop := context.WithCancel(context.Background())
	stop() // as if SIGTERM had arrived
	server := cluster.HTTPServer{
		Addr:            "127.0.0.1:0",
		Handler:         http.NotFoundHandler(),
		ShutdownDelay:   10 * time.Millisecond, // about 5 s behind a load balancer
		ShutdownTimeout: time.Minute,
	}
	fmt.Println(server.ListenAndServe(ctx))
	// Output:
	// <nil>
}

func TestHTTPStatusOfFailedOperations(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("n1", pricer)
	_, err := cluster.Call(d.ctx, n, cluster.Any(), getPrice{})
	got.Println(cluster.HTTPStatus(err), err)
	err = n.Send(d.ctx, cluster.Any(), greeting{"hello"})
	got.Println(cluster.HTTPStatus(err), err)
	got.Want(t,
		"400 cluster: call: handler of price.get at node n1: no SKU (code 400)",
		"503 cluster: send: not delivered: no handler for greeting: start a node that handles it, or list it in Config.Sends to store its messages until then",
	)
}

func TestHTTPStatus(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{
		{nil, 200},
		{state.ErrNotFound, 404},
		{jobs.ErrNotFound, 404},
		{jobs.ErrEnded, 409},
		{jobs.ErrCanceled, 409},
		{cluster.ErrDuplicate, 409},
		{cluster.ErrNotDelayed, 404},
		{cluster.ErrNoSchedule, 404},
		{cluster.ErrNoDeadLetter, 404},
		{cluster.ErrSchedule, 400},
		{cluster.ErrTooLarge, 413},
		{&http.MaxBytesError{}, 413},
		{cluster.ErrFull, 503},
		{cluster.ErrUnknown, 503},
		{context.DeadlineExceeded, 503},
		{&cluster.HandlerError{Code: 422}, 422},
		{&cluster.HandlerError{Code: 200}, 500},
		{&cluster.HandlerError{}, 500},
	} {
		if got := cluster.HTTPStatus(c.err); got != c.want {
			t.Errorf("%v: %d, want %d", c.err, got, c.want)
		}
		if got := cluster.HTTPStatus(fmt.Errorf("get: %w", c.err)); c.err != nil && got != c.want {
			t.Errorf("%v, wrapped: %d, want %d", c.err, got, c.want)
		}
	}
}

// Requests that run when the service ends get their answers. Streams would go on forever, so their contexts end: those of an
// EventSource first.
func TestListenAndServeFinishesRequests(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	addr := natstest.Addrs(t, 1)[0]
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running, eventsEnded := make(chan string), make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/short", func(w http.ResponseWriter, r *http.Request) {
		running <- "short"
		<-eventsEnded
		_, _ = fmt.Fprint(w, r.Context().Err())
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		running <- "events"
		<-r.Context().Done()
		close(eventsEnded)
	})
	mux.HandleFunc("/stream", func(w http.ResponseWriter, r *http.Request) {
		running <- "stream"
		<-r.Context().Done()
		_, _ = fmt.Fprint(w, "ended")
	})
	ended := make(chan error, 1)
	go func() {
		ended <- cluster.HTTPServer{Addr: addr, Handler: mux, ShutdownTimeout: time.Second}.ListenAndServe(ctx)
	}()
	natstest.Eventually(t, "it listens", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	var requests sync.WaitGroup
	for _, c := range []struct{ path, accept, want string }{
		{"/short", "*/*", "<nil>"},
		{"/events", "text/event-stream", ""},
		{"/stream", "*/*", "ended"},
	} {
		requests.Go(func() {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+c.path, nil)
			if err != nil {
				t.Error(err)
				return
			}
			r.Header.Set("Accept", c.accept)
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Error(err)
				return
			}
			body, err := io.ReadAll(resp.Body)
			if string(body) != c.want || errors.Join(err, resp.Body.Close()) != nil {
				t.Errorf("%s: %q, %v", c.path, body, err)
			}
		})
		<-running
	}
	stop()
	requests.Wait()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// With the defaults, a request that takes several seconds after SIGTERM is answered, and so is one that arrives during
// the shutdown delay.
func TestShutdownRefusesAndCutsNoRequest(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	addr := natstest.Addrs(t, 1)[0]
	ctx, sigterm := context.WithCancel(t.Context())
	defer sigterm()
	server := cluster.HTTPServer{Addr: addr, ShutdownDelay: 2 * time.Second}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(server.ShutdownDelay + 3500*time.Millisecond):
		case <-r.Context().Done():
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	stopped := make(chan error, 1)
	go func() { stopped <- server.ListenAndServe(ctx) }()
	natstest.Eventually(t, "it listens", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	sigterm()
	time.Sleep(100 * time.Millisecond) // Without the delay, the listener would be closed by now.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK || !resp.Close {
		t.Errorf("got %s with Close = %v, want 200 and a closed connection", resp.Status, resp.Close)
	}
	if err := errors.Join(resp.Body.Close(), <-stopped); err != nil {
		t.Error(err)
	}
}

func TestListenAndServeSaysWhyItCannot(t *testing.T) {
	for addr, want := range map[string]string{"127.0.0.1:no": "unknown port", "127.0.0.1:0": "the handler is nil"} {
		var h http.Handler
		if addr != "127.0.0.1:0" {
			h = http.NotFoundHandler()
		}
		if err := cluster.ListenAndServe(t.Context(), addr, h); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", addr, err, want)
		}
	}
}

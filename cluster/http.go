package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

const (
	// defaultRequestGrace leaves time for a 5 s preStop hook within the 30 s that Kubernetes grants by default.
	defaultRequestGrace = 20 * time.Second
	// canceledRequestGrace is how long requests may take to return after their contexts are canceled.
	canceledRequestGrace = time.Second
)

// ListenAndServe serves HTTP on addr until ctx is done, and then shuts down gracefully: requests in flight have 20 s to
// finish. Use [HTTPServer] to configure the shutdown. Inside [Node.Run], the node stays in the cluster until the last
// request has been answered:
//
//	err := node.Run(ctx, func(ctx context.Context) error {
//		return cluster.ListenAndServe(ctx, ":8080", mux)
//	})
//
// It returns nil after a shutdown, and otherwise the reason why it could not listen or continue serving.
func ListenAndServe(ctx context.Context, addr string, h http.Handler) error {
	return HTTPServer{Addr: addr, Handler: h}.ListenAndServe(ctx)
}

// HTTPServer is an HTTP server with a configurable graceful shutdown.
//
// Inside [Node.Run], a shutdown takes at most ShutdownDelay, plus ShutdownTimeout, plus one second, plus
// Config.ShutdownTimeout for the node's handlers: 46 s with the defaults. Set the grace period of your process manager,
// such as terminationGracePeriodSeconds in Kubernetes, above that sum.
type HTTPServer struct {
	// Addr is the TCP address to listen on, such as ":8080".
	Addr string
	// Handler serves the requests. It is required.
	Handler http.Handler
	// ShutdownDelay is how long the server keeps accepting requests after its context is done. In a rolling update, a
	// load balancer still sends requests for a few seconds after SIGTERM. Set it to about 5 s, unless a preStop hook
	// already delays the signal. Default: no delay.
	ShutdownDelay time.Duration
	// ShutdownTimeout is how long requests in flight may take to finish once the server has stopped accepting new
	// ones. Their contexts are then canceled, and their connections are closed one second later. Default: 20 s. A
	// negative value means no limit.
	ShutdownTimeout time.Duration
}

// ListenAndServe serves HTTP until ctx is done, and then shuts down gracefully. Requests from a browser's EventSource
// are canceled as soon as ctx is done, because they never finish and the browser reconnects to another process.
//
// It returns nil after a shutdown, and otherwise the reason why it could not listen or continue serving.
func (s HTTPServer) ListenAndServe(ctx context.Context) error {
	if err := s.serve(ctx); err != nil {
		return fmt.Errorf("cluster: listen and serve: %w", err)
	}
	return nil
}

func (s HTTPServer) serve(ctx context.Context) error {
	if s.Handler == nil {
		return errors.New("the handler is nil")
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", s.Addr)
	if err != nil {
		return err
	}
	announceListening(ctx, listener.Addr())
	requests, cancelRequests := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelRequests()
	server := &http.Server{
		Handler:           releaseClientsWhenDone(ctx, s.Handler),
		ReadHeaderTimeout: 5 * time.Second,
		BaseContext:       func(net.Listener) context.Context { return requests },
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	select {
	case err := <-served:
		return errors.Join(err, server.Close())
	case <-ctx.Done():
	}
	select {
	case err := <-served:
		return errors.Join(err, server.Close())
	case <-time.After(s.ShutdownDelay):
	}

	drain, cancel := withOptionalTimeout(requests, cmp.Or(s.ShutdownTimeout, defaultRequestGrace))
	defer cancel()
	if server.Shutdown(drain) != nil {
		cancelRequests()
		drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), canceledRequestGrace)
		defer cancel()
		_ = server.Shutdown(drain) // Close deals with the requests that ignore their context.
	}
	_ = server.Close()
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// releaseClientsWhenDone wraps h so that clients move to another process once ctx is done. It cancels event streams, and
// closes each connection after its response, because closing an idle one later can race with the client's next request.
func releaseClientsWhenDone(ctx context.Context, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ctx.Err() != nil {
			w.Header().Set("Connection", "close")
		}
		if r.Header.Get("Accept") == "text/event-stream" {
			events, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			r = r.WithContext(events)
		}
		h.ServeHTTP(w, r)
	})
}

// HTTPStatus maps an error from this module to an HTTP status code:
//
//	200  err is nil
//	400  the input can never be accepted, such as an invalid ID, key, header, name or selector
//	404  the job, value, schedule, delayed message or dead letter does not exist
//	409  the ID is already in use, or the job was canceled or has finished
//	413  the message or the request body is too large
//	503  any other error: the client may retry
//
// For a [*HandlerError] it returns the Code, or 500 if that is not between 400 and 599.
//
// Log the error instead of sending it to the client, because its text can name nodes, streams and other internals:
//
//	if err != nil {
//		status := cluster.HTTPStatus(err)
//		slog.Warn("request failed", "path", r.URL.Path, "err", err)
//		http.Error(w, http.StatusText(status), status)
//		return
//	}
func HTTPStatus(err error) int { return outcome.HTTPStatus(err) }

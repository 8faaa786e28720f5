package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// These periods and leaveTimeout add up to less than the 30 s termination grace period of Kubernetes.
const (
	requestGrace         = 3 * time.Second // for requests that are in flight at shutdown
	canceledRequestGrace = time.Second     // for requests to return after their context is canceled
)

// ListenAndServe serves HTTP on addr until ctx is done, and then shuts down gracefully: requests in flight have 3 s to
// finish before their contexts are canceled. Server-sent event streams are canceled immediately, because the browser
// reconnects to another process. Inside [Node.Run], the node stays in the cluster until the last request has been
// answered:
//
//	err := node.Run(ctx, func(ctx context.Context) error {
//		return cluster.ListenAndServe(ctx, ":8080", mux)
//	})
//
// It returns nil after a shutdown, and otherwise the reason why it could not listen or continue serving.
func ListenAndServe(ctx context.Context, addr string, h http.Handler) error {
	if h == nil {
		return errors.New("cluster: listen and serve: the handler is nil")
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("cluster: listen and serve: %w", err)
	}
	requests, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	web := &http.Server{
		Handler:           cancelEventStreams(ctx, h),
		ReadHeaderTimeout: 5 * time.Second,
		BaseContext:       func(net.Listener) context.Context { return requests },
	}
	failed := make(chan error, 1)
	go func() { failed <- web.Serve(listener) }()
	select {
	case err := <-failed:
		return fmt.Errorf("cluster: listen and serve: %w", errors.Join(err, web.Close()))
	case <-ctx.Done():
	}
	defer time.AfterFunc(requestGrace, end).Stop()
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestGrace+canceledRequestGrace)
	defer cancel()
	_ = web.Shutdown(limit)
	_ = web.Close() // This cuts off the requests that ignore their context.
	if err := <-failed; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("cluster: listen and serve: %w", err)
	}
	return nil
}

// cancelEventStreams wraps h so that server-sent event requests are canceled as soon as ctx is done.
func cancelEventStreams(ctx context.Context, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") == "text/event-stream" {
			events, end := context.WithCancel(r.Context())
			defer end()
			defer context.AfterFunc(ctx, end)()
			r = r.WithContext(events)
		}
		h.ServeHTTP(w, r)
	})
}

// HTTPStatus maps an error from this module to an HTTP status code: the Code of a [*HandlerError], 404 if a job or
// value does not exist, 409 if a job was canceled or has finished, 413 if the message or request is too large, and
// otherwise 503, which invites the client to retry. It returns 200 for nil.
func HTTPStatus(err error) int { return outcome.HTTPStatus(err) }

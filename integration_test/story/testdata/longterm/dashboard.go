package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/jobs"
)

// secret marks customer data, so that the test finds it in a response.
func secret(name string) string { return "secret-" + name }

// expose stores customer data of every sort, and returns the URL of a dashboard. It allows the actions that a request lists
// in its header Grant.
func (s *service) expose(ctx context.Context) (url string, err error) {
	_, err = s.sessions.Add(secret("presence-key"), secret("presence-value"))
	err = errors.Join(
		err,
		s.storeValue(ctx, secret("state-key"), secret("state-value")),
		s.runJob(ctx, secret("job-id"), secret("job-input"), jobs.Label("customer", secret("job-label"))),
		s.node.Send(ctx, cluster.Lane(secret("lane")), waiting{secret("body")}, cluster.Header("Customer", secret("header"))),
		s.node.Send(ctx, cluster.Any(), waiting{secret("delayed-body")}, cluster.After(time.Hour)),
		s.node.Send(ctx, cluster.Key(secret("key")), poison{secret("dead-body")}),
		s.node.Schedule(ctx, "report", "@every 24h", waiting{secret("schedule-body")}),
	)

	handler := dashboard.Handler(s.node, dashboard.Config{
		Authorize: authorizeGranted,
		Enable: []dashboard.Action{
			dashboard.Run, dashboard.Signal, dashboard.Discard, dashboard.Seek, dashboard.Configure, dashboard.Retire,
			dashboard.StateValues,
		},
	})
	return httptest.NewServer(handler).URL, err // It runs until the process exits.
}

func authorizeGranted(r *http.Request, a dashboard.Action) error {
	if !slices.Contains(r.Header.Values("Grant"), string(a)) {
		return errors.New("not granted")
	}
	return nil
}

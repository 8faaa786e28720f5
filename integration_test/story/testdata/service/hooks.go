package main

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
)

// The name of an operation travels like a trace context, so that each call of a hook can be attributed to it.
type operationKey struct{}

const traceHeader = "Operation"

func withOperation(ctx context.Context, operation string) context.Context {
	return context.WithValue(ctx, operationKey{}, operation)
}

func readOperation(ctx context.Context) string {
	operation, _ := ctx.Value(operationKey{}).(string)
	return operation
}

func reportHook(ctx context.Context, format string, args ...any) {
	report(event{Operation: readOperation(ctx), Text: "hook " + fmt.Sprintf(format, args...)})
}

// withHooks sets every function of a configuration.
func withHooks(cfg cluster.Config) cluster.Config {
	cfg.Middleware = append(cfg.Middleware, reportRuns(cfg.Node))
	cfg.OnMissedBroadcasts = func() { reportf("hook OnMissedBroadcasts") }

	// A timer calls Ready, so only the first call counts.
	cfg.Ready = sync.OnceValue(func() error {
		reportf("hook Ready")
		return nil
	})
	cfg.Inject = func(ctx context.Context, header nats.Header) {
		reportHook(ctx, "Inject")
		header.Set(traceHeader, readOperation(ctx))
	}
	cfg.Extract = func(ctx context.Context, header nats.Header) context.Context {
		ctx = withOperation(ctx, header.Get(traceHeader))
		reportHook(ctx, "Extract")
		return ctx
	}
	cfg.Sending = func(ctx context.Context, verb, kind string) (context.Context, func(error)) {
		return ctx, func(err error) { reportHook(ctx, "Sending: %s %s, failed: %t", verb, kind, err != nil) }
	}
	return cfg
}

// reportRuns returns a middleware that reports each run of a handler, with an ID that reveals a redelivery.
func reportRuns(node string) func(cluster.Handler) cluster.Handler {
	return func(next cluster.Handler) cluster.Handler {
		return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			var b body
			if err := json.Unmarshal(m.Body.Data, &b); err != nil {
				return cluster.Raw{}, err
			}
			kind := m.Body.Kind()
			if kind == "broadcast" || kind == "gather" {
				b.ID += "@" + node
			}

			result, err := next(ctx, m)
			report(event{Operation: kind, ID: b.ID, Text: fmt.Sprintf("attempt %d returned %v", m.Attempt, err)})
			return result, err
		}
	}
}

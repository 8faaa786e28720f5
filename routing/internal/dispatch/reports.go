package dispatch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/request"
)

// The delay between two rounds stays short while the exit of a worker is being proven. It then grows, because a worker
// can be out of reach for a whole lease, or longer.
const (
	minReportRetryDelay = 10 * time.Millisecond
	maxReportRetryDelay = 250 * time.Millisecond
	promptReportRounds  = 200
)

// CollectReports begins a takeover. It sends q, which carries the new term, to every node that workers returns, until each
// has replied or is no longer among them. From then on, no worker accepts an assignment of an earlier term.
//
// It passes each reply to accept, and stops at the first error. The reply of a node that has no worker is empty.
func CollectReports(
	ctx context.Context, caller *request.Caller, q request.Request,
	workers func() []request.Node, accept func(from request.Node, reply []byte) error,
) error {
	replied := map[request.Node]bool{}
	for round := 0; ; round++ {
		silent := slices.DeleteFunc(workers(), func(n request.Node) bool { return replied[n] })
		if len(silent) == 0 {
			return nil
		}
		delay := min(minReportRetryDelay*time.Duration(max(round-promptReportRounds, 1)), maxReportRetryDelay)
		if round > 0 && !natsio.Backoff(ctx, delay) {
			return context.Cause(ctx)
		}
		for _, a := range gatherReplies(ctx, caller, silent, q) {
			replied[a.Node] = true
			if err := accept(a.Node, a.Data); err != nil {
				return err
			}
		}
	}
}

// gatherReplies asks each node once.
func gatherReplies(ctx context.Context, caller *request.Caller, nodes []request.Node, q request.Request) (all []request.Answer) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	for a, err := range caller.Gather(ctx, nodes, q) {
		switch {
		case err == nil:
			all = append(all, a)
		case errors.Is(err, outcome.ErrNoHandler):
			all = append(all, request.Answer{Node: a.Node})
		}
	}
	return all
}

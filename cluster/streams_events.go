package cluster

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// makeEventsRefuse switches the stream of events from evicting to refusing, and reports whether it has. A stream that
// refuses would stop all publishers once it is full, unless the nodes can free it.
func (s Streams) makeEventsRefuse(ctx context.Context) (bool, error) {
	named, info, err := s.describe(ctx, wire.Events.ShortName())
	if err != nil || info.Config.Discard == jetstream.DiscardNew {
		return false, outcome.Ignore(err, ErrMissing)
	}

	const remedy = "regenerate the permissions with `catga permissions`, and repeat the upgrade"
	if !overview.MayPurgeEvents(ctx, s.n.nc, s.n.cfg.Cluster) {
		return false, fmt.Errorf("events still evicts: %w: this NATS user may not publish to %s: %s",
			ErrDenied, access.Purge(named.Name), remedy)
	}

	unable, err := overview.ListUnableToPurgeEvents(ctx, s.n.router)
	if err != nil {
		return false, fmt.Errorf("events still evicts: ask the members for their permissions: %w", err)
	}
	if len(unable) > 0 {
		return false, fmt.Errorf("events still evicts, because the members %q run an earlier release, do not respond, "+
			"or may not publish to %s: update them, %s", unable, access.Purge(named.Name), remedy)
	}

	return provision.Enable(ctx, s.jetStream(), wire.Cluster(s.n.cfg.Cluster), info, provision.Features{Refusal: true})
}

package cluster

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/overview"
	"github.com/catga/catga-go/internal/queued"
)

// routerInternals is what this package needs from package routing beyond its public API.
type routerInternals interface {
	Inspector() (*queued.Inspector, error)
	SetClusterPause(ctx context.Context, kind string, paused bool) error
	ClusterPauses(ctx context.Context) ([]overview.PausedKind, error)
	RewindGroup(ctx context.Context, group string, to time.Time, subscriptions ...string) error
	SkipGroup(ctx context.Context, group string, to time.Time, subscriptions ...string) error
}

func (n *Node) routerInternals() routerInternals { return n.router.Internal().(routerInternals) }

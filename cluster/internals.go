package cluster

import (
	"context"

	"github.com/catga/catga-go/internal/overview"
	"github.com/catga/catga-go/internal/queued"
)

// routerInternals is what this package needs from package routing beyond its public API.
type routerInternals interface {
	Inspector() (*queued.Inspector, error)
	SetClusterPause(ctx context.Context, kind string, paused bool) error
	ClusterPauses(ctx context.Context) ([]overview.PausedKind, error)
}

func (n *Node) routerInternals() routerInternals { return n.router.Internal().(routerInternals) }

package state

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/statestores"
)

// List returns the names of the cluster's stores, sorted. To read a store without knowing its type, open it as a
// Store[json.RawMessage]. Both also work on an observer.
//
// List needs the NATS permission to publish to $JS.API.STREAM.LIST. The permissions that are generated for a node omit
// it, because it reveals all streams of the account. Without it, the error wraps [cluster.ErrDenied].
func List(ctx context.Context, n *cluster.Node) ([]string, error) {
	all, err := statestores.List(ctx, n.Conn(), n.Cluster())
	if err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	names := make([]string, len(all))
	for i, store := range all {
		names[i] = store.Name
	}
	return names, nil
}

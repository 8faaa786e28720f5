// Package stateedit opens the stores of package state for the catga command and the dashboard, which do not know the Go types of
// their values.
package stateedit

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/state"
)

// Open returns a store of the cluster of n. Unless create is set, the error for a missing one wraps [statestores.ErrNoStore].
//
// The store belongs to a node of its own that never joins, so n neither creates it by mistake nor relays its messages.
func Open(ctx context.Context, n *cluster.Node, name string, create bool) (editor statestores.Editor, err error) {
	own, err := cluster.New(n.Conn(), cluster.Config{Cluster: n.Cluster(), Log: n.Config().Log, NoProvision: !create})
	if err != nil {
		return nil, err
	}
	defer func() { _ = own.Close() }() // The store needs only the connection.

	core.Of(own).Editor = &editor
	_, err = state.Open[struct{}](ctx, own, name)
	if errors.Is(err, cluster.ErrMissing) {
		return nil, fmt.Errorf("open state store %s: %w", name, statestores.ErrNoStore)
	}
	return editor, err
}

package cluster

import (
	"context"

	"github.com/catga/catga-go/internal/link/registrylink"
	"github.com/catga/catga-go/internal/nodelocal"
)

// memberRecords lets the router read member records through the node's registry, which each attempt to join replaces.
type memberRecords struct{ n *Node }

func (r memberRecords) ListRecords(ctx context.Context) (map[string]registrylink.Record, error) {
	reg := r.n.registry.Load()
	if reg == nil {
		return nil, ErrNotJoined
	}
	return nodelocal.Internals(reg).(registrylink.Records).ListRecords(ctx)
}

func (r memberRecords) ReadRecord(ctx context.Context, node string) (registrylink.Record, error) {
	reg := r.n.registry.Load()
	if reg == nil {
		return registrylink.Record{}, ErrNotJoined
	}
	return nodelocal.Internals(reg).(registrylink.Records).ReadRecord(ctx, node)
}

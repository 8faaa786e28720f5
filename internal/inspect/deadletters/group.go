package deadletters

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/inspect/reasons"
	"github.com/catga/catga-go/routing/stats"
)

// Groups groups the dead letters that match f, largest group first.
func (d *Letters) Groups(ctx context.Context, f Filter) ([]stats.DeadGroup, error) {
	type group struct {
		stats.DeadGroup
		nodes, from map[string]bool
		varies      bool // The reasons differ in their variable parts.
	}
	all := map[string]*group{}
	entries, err := d.entriesToGroup(ctx, f)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		id, reason := e.group.Value(), e.reason.Value()
		g := all[id]
		if g == nil {
			g = &group{
				ID: id, Kind: e.kind.Value(), Reason: reason, First: e.Died,
				nodes: map[string]bool{}, from: map[string]bool{},
			}
			all[id] = g
		}
		if !g.varies && reason != g.Reason {
			g.Reason, g.varies = reasons.Normalize(reason), true
		}
		g.Count, g.Last = g.Count+1, e.Died
		g.nodes[e.node.Value()], g.from[e.from.Value()] = true, true
	}
	out := make([]stats.DeadGroup, 0, len(all))
	for _, g := range all {
		g.Nodes, g.From = sortedNodeIDs(g.nodes), sortedNodeIDs(g.from)
		out = append(out, g.DeadGroup)
	}
	slices.SortFunc(out, func(a, b stats.DeadGroup) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.ID, b.ID)) })
	return out, nil
}

// entriesToGroup returns the entries that match f. It builds the index only if it has to read everything anyway.
func (d *Letters) entriesToGroup(ctx context.Context, f Filter) ([]Entry, error) {
	isNarrow := f.Kind != "" || !f.Since.IsZero() || f.After > 0 || f.Limit > 0
	if f.needsIndex() || !isNarrow {
		return d.Select(ctx, f)
	}
	return d.readEntries(ctx, f)
}

func sortedNodeIDs(set map[string]bool) []string {
	delete(set, "") // Plain NATS clients have no node ID.
	return slices.Sorted(maps.Keys(set))
}

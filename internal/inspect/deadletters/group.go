package deadletters

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"
)

// Group summarizes the dead letters of one kind that failed for the same reason.
type Group struct {
	ID     string // Identifies the group in a Filter.
	Kind   string
	Reason string // The error, with "…" for the parts that vary, such as order numbers.
	Count  int
	First  time.Time // When the oldest of them became a dead letter.
	Last   time.Time
	Nodes  []string // The nodes on which they failed, sorted.
	From   []string // The nodes that sent them, sorted.
}

// GroupOf returns the ID of the Group for a kind and a reason.
func GroupOf(kind, reason string) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(kind + "\x00" + normalizeReason(reason)))
	return fmt.Sprintf("%012x", h.Sum64()>>16)
}

// Groups groups the dead letters that match f, largest group first.
func (d *Letters) Groups(ctx context.Context, f Filter) ([]Group, error) {
	type group struct {
		Group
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
				Group: Group{ID: id, Kind: e.kind.Value(), Reason: reason, First: e.Died},
				nodes: map[string]bool{}, from: map[string]bool{},
			}
			all[id] = g
		}
		if !g.varies && reason != g.Reason {
			g.Reason, g.varies = normalizeReason(reason), true
		}
		g.Count, g.Last = g.Count+1, e.Died
		g.nodes[e.node.Value()], g.from[e.from.Value()] = true, true
	}
	out := make([]Group, 0, len(all))
	for _, g := range all {
		g.Nodes, g.From = sortedNodeIDs(g.nodes), sortedNodeIDs(g.from)
		out = append(out, g.Group)
	}
	slices.SortFunc(out, func(a, b Group) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.ID, b.ID)) })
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

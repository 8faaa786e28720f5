package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/link/presencelink"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

// directories has the directories of package presence by name. It is fixed once Join has begun.
type directories map[string]presencelink.Directory

var _ presencelink.Node = nodeInternals{}

// AddDirectory implements [presencelink.Node].
func (in nodeInternals) AddDirectory(name string, d presencelink.Directory) error {
	n := in.n
	n.mu.Lock()
	defer n.mu.Unlock()

	err := wire.CheckKind(name)
	switch {
	case err != nil:
		return fmt.Errorf("the name must have the syntax of a kind: %w", err)
	case n.phase != phaseNew:
		return fmt.Errorf("%s is registered too late: call New before Join or Observe", name)
	case n.directories[name] != nil:
		return fmt.Errorf("%s is registered twice", name)
	}

	all := directories{name: d} // A reader of the metrics may have the previous map.
	maps.Copy(all, n.directories)
	n.directories = all
	n.updateOffer(func(o *kvregistry.Offer) { o.Directories = slices.Sorted(maps.Keys(all)) })
	return nil
}

// Directories implements [presencelink.Node].
func (in nodeInternals) Directories() map[string]presencelink.Directory {
	in.n.mu.Lock()
	defer in.n.mu.Unlock()
	return in.n.directories
}

// ListOwners implements [presencelink.Node].
func (in nodeInternals) ListOwners() map[string][]presencelink.Member {
	reg := in.n.registry.Load()
	if reg == nil {
		return nil
	}
	return groupByDirectory(reg.View())
}

func (all directories) open(ctx context.Context, isMember bool) error {
	for name, d := range all {
		if err := d.Open(ctx, isMember); err != nil {
			return fmt.Errorf("presence directory %s: %w", name, err)
		}
	}
	return nil
}

func (all directories) start(ctx context.Context) {
	for _, d := range all {
		d.Start(ctx)
	}
}

func (all directories) close() {
	for _, d := range all {
		d.Close()
	}
}

func (all directories) applyView(v kvregistry.View) {
	if len(all) == 0 {
		return
	}

	owners := groupByDirectory(v)
	for name, d := range all {
		d.SetMembers(owners[name])
	}
}

func groupByDirectory(v kvregistry.View) map[string][]presencelink.Member {
	owners := map[string][]presencelink.Member{}
	for _, m := range v.Members {
		owner := presencelink.Member{ID: m.ID, Incarnation: m.Incarnation, IsUnready: m.Unready || m.State != Online}
		for _, name := range m.Directories {
			owners[name] = append(owners[name], owner)
		}
	}
	return owners
}

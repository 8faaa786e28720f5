package core

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/kvregistry"
)

// Directory is a directory as its node sees it. The node calls Open, Start and Close sequentially. After a failed Join,
// it calls Close without Start, and may call Open again.
type Directory interface {
	// Open subscribes before other nodes can see this one.
	Open(ctx context.Context, isMember bool) error
	// Start begins the replication, which lasts until Close. It does not block.
	Start(ctx context.Context)
	// Close undoes whatever Open and Start have done, and waits for the goroutines.
	Close()
	// SetMembers passes on each view, including the one that follows every reconnect. It does not block.
	SetMembers([]Owner)
	// CountEntries returns the number of entries that the node owns.
	CountEntries() int
	// Versions returns what this copy has of each owner, including its own node. Copies with equal results are equal.
	Versions() map[string]Version
}

// Owner is a member with a directory that has neither left nor been declared dead.
type Owner struct {
	ID          string
	Incarnation uint64
	IsUnready   bool
}

// Version describes the copy of one node's entries.
type Version struct {
	Seq        uint64 // the latest known change
	IsComplete bool   // No earlier change is missing.
	IsUnready  bool
}

// SubscriptionsPerDirectory is how many NATS subscriptions a directory needs.
const SubscriptionsPerDirectory = 2

// Directories holds the directories of package presence. It is safe for concurrent use.
type Directories struct {
	mu      sync.Mutex
	byName  map[string]Directory // copy on write
	isFixed bool
}

// Add registers a directory, which the node advertises in its record. It fails once Join has begun.
func (d *Directories) Add(name string, directory Directory) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	err := wire.CheckKind(name)
	switch {
	case err != nil:
		return fmt.Errorf("the name must have the syntax of a kind: %w", err)
	case d.isFixed:
		return fmt.Errorf("%s is registered too late: call New before Join or Observe", name)
	case d.byName[name] != nil:
		return fmt.Errorf("%s is registered twice", name)
	}

	all := map[string]Directory{name: directory}
	maps.Copy(all, d.byName)
	d.byName = all
	return nil
}

// SetFixed refuses further directories, or accepts them again after a failed Join.
func (d *Directories) SetFixed(isFixed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isFixed = isFixed
}

// All returns the directories by name. The map must not be modified.
func (d *Directories) All() map[string]Directory {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byName
}

// Open opens all directories.
func (d *Directories) Open(ctx context.Context, isMember bool) error {
	for name, directory := range d.All() {
		if err := directory.Open(ctx, isMember); err != nil {
			return fmt.Errorf("presence directory %s: %w", name, err)
		}
	}
	return nil
}

// Start starts all directories.
func (d *Directories) Start(ctx context.Context) {
	for _, directory := range d.All() {
		directory.Start(ctx)
	}
}

// Close closes all directories.
func (d *Directories) Close() {
	for _, directory := range d.All() {
		directory.Close()
	}
}

// ApplyView tells each directory its members.
func (d *Directories) ApplyView(v kvregistry.View) {
	all := d.All()
	if len(all) == 0 {
		return
	}

	owners := ListOwners(v)
	for name, directory := range all {
		directory.SetMembers(owners[name])
	}
}

// ListOwners returns the members of every directory in a view, including those that this node does not have.
func ListOwners(v kvregistry.View) map[string][]Owner {
	owners := map[string][]Owner{}
	for _, m := range v.Members {
		owner := Owner{ID: m.ID, Incarnation: m.Incarnation, IsUnready: m.Unready || m.State != kvregistry.Online}
		for _, name := range m.Directories {
			owners[name] = append(owners[name], owner)
		}
	}
	return owners
}

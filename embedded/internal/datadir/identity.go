package datadir

import (
	"crypto/rand"
	"path/filepath"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/natsimpl/routegate"
)

const (
	identityFile = "catga.identity"
	peersFile    = "catga.peers"
)

// readIdentity returns the identity in the directory. It is valid only as long as the store exists.
func (d *Dir) readIdentity() (id routegate.Identity, ok bool) {
	ok = d.hasStore() && durable.ReadJSON(filepath.Join(d.Path, identityFile), &id) == nil
	return id, ok
}

// EnsureIdentity returns the identity of a clustered directory. One that is missing or damaged is learned anew.
func (d *Dir) EnsureIdentity() (routegate.Identity, error) {
	if id, ok := d.readIdentity(); ok {
		return id, nil
	}
	id := routegate.Identity{Server: d.Marker.Server, Cluster: d.Marker.Cluster, ServerID: rand.Text()}
	return id, d.WriteIdentity(id)
}

// WriteIdentity replaces the identity atomically.
func (d *Dir) WriteIdentity(id routegate.Identity) error {
	return failure.UnusableDir(d.Path, durable.WriteJSON(filepath.Join(d.Path, identityFile), id))
}

// ReadPeers returns the names of the other voting servers by their Raft IDs, or nil if the file is missing or damaged.
func (d *Dir) ReadPeers() (names map[string]string) {
	_ = durable.ReadJSON(filepath.Join(d.Path, peersFile), &names) // The names are learned anew.
	return names
}

// WritePeers replaces what ReadPeers returns.
func (d *Dir) WritePeers(names map[string]string) error {
	return durable.WriteJSON(filepath.Join(d.Path, peersFile), names)
}

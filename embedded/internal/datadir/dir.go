// Package datadir manages the data directory of an embedded server: its lock, and the files that say whose it is.
package datadir

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

// A data directory contains catga.lock and catga.pid (see lock.go), the marker file, and the store of nats-server. That of
// a clustered server also has its identity and the names of its peers (see identity.go), and its election timeout
// (see failover.go). Package filestore adds catga.refilling and catga.configs.
const (
	markerFile = "catga.json"
	stagingDir = "catga.grow" // the data directory of the store that will replace a standalone one
	// restoredFile is empty. In ModeGrowing it says that the streams are from an unfinished restore, and in ModeCluster that
	// the restore is complete.
	restoredFile = "catga.restored"
)

// These are the values of Marker.Mode.
const (
	ModeStandalone = "alone"
	ModeCluster    = "cluster"
	ModeGrowing    = "growing" // The store is clustered, and may hold an incomplete copy of a standalone server or a backup.
	ModeGrown      = "grown"   // The staged store is complete, and must replace the standalone one.
)

// Marker identifies the server that a directory belongs to. Its JSON form is part of the storage format.
type Marker struct {
	Version int    `json:"version"`
	Mode    string `json:"mode"`
	Server  string `json:"server"`
	Cluster string `json:"cluster,omitempty"`
}

// WithMode returns a copy of m with another mode.
func (m Marker) WithMode(mode string) Marker {
	m.Mode = mode
	return m
}

// Dir is a data directory that this process has locked.
type Dir struct {
	Path   string
	Marker Marker // The directory of a plain nats-server has only a mode, and a new one has the zero value.

	lock  *dirLock
	users atomic.Int32
}

// Open locks a directory, and creates it if necessary.
func Open(path string) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, failure.UnusableDir(path, err)
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: path, lock: lock}
	d.Retain()
	if _, ok := d.readIdentity(); !ok { // A new store must not revive these.
		_ = os.Remove(filepath.Join(path, identityFile))
		_ = os.Remove(filepath.Join(path, restoredFile))
	}
	if d.Marker, err = d.identify(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// OpenAs opens a directory and claims it.
func OpenAs(path string, want Marker) (*Dir, error) {
	d, err := Open(path)
	if err != nil {
		return nil, err
	}
	if err := d.Claim(want); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Retain keeps the directory locked until one more call of Close. A server can outlive the start that has launched it.
func (d *Dir) Retain() { d.users.Add(1) }

// Close unlocks the directory, unless it is still retained.
func (d *Dir) Close() error {
	if d.users.Add(-1) > 0 {
		return nil
	}
	return d.lock.release()
}

// Store returns the path of the store of nats-server.
func (d *Dir) Store() string { return filepath.Join(d.Path, filestore.DirName) }

// HasStreams reports whether the store has streams. If in doubt, it reports true.
func (d *Dir) HasStreams() bool { return filestore.HasStreams(d.Store()) }

// Claim binds the directory to a server and a mode, or returns ErrDirMode if it belongs to others. An empty server name
// stands for that of the directory, which is random for a new one.
func (d *Dir) Claim(want Marker) error {
	if want.Mode == ModeGrowing && d.Marker.Mode != ModeGrowing { // An earlier restore says nothing about what follows.
		if err := d.MarkRestored(false); err != nil {
			return err
		}
	}
	if err := d.prepare(want); err != nil {
		return err
	}
	return d.checkMarker(want)
}

func (d *Dir) identify() (Marker, error) {
	m, err := readMarker(d.Path)
	if id, ok := d.readIdentity(); ok && m.Mode != ModeGrowing { // It has a checksum, unlike the marker.
		return Marker{Version: 1, Mode: ModeCluster, Server: id.Server, Cluster: id.Cluster}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if filestore.HasMetadata(d.Store()) {
		m.Mode = ModeCluster
	} else if entries, err := os.ReadDir(d.Store()); len(entries) > 0 || err != nil && d.hasStore() {
		m.Mode = ModeStandalone
	}
	return m, nil
}

func (d *Dir) hasStore() bool {
	_, err := os.Stat(d.Store())
	return !errors.Is(err, fs.ErrNotExist)
}

// NameLostStore returns a code for Config.AcceptLoss if a server has used the directory and its store is gone, and otherwise "".
func (d *Dir) NameLostStore() string {
	wasInUse := d.Marker.Server != "" && (d.Marker.Mode == ModeStandalone || d.Marker.Mode == ModeCluster)
	info, err := os.Stat(filepath.Join(d.Path, markerFile))
	if !wasInUse || err != nil || d.hasStore() {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, d.Marker, info.ModTime().UnixNano()))
	return "loss-" + hex.EncodeToString(sum[:5])
}

// ReplaceLostStore creates an empty store. It rewrites the marker, so that a later loss gets another code.
func (d *Dir) ReplaceLostStore() error {
	if err := d.WriteMarker(d.Marker); err != nil {
		return err
	}
	return d.createStore()
}

func (d *Dir) createStore() error {
	defer durable.SyncDir(d.Path)
	if err := os.Mkdir(d.Store(), 0o700); !errors.Is(err, fs.ErrExist) {
		return failure.UnusableDir(d.Path, err)
	}
	return nil
}

// prepare gives the directory the wanted mode if that loses nothing.
func (d *Dir) prepare(want Marker) error {
	have := d.Marker
	isUnclaimed := have.Server == "" && (have.Mode == "" || have.Mode == want.Mode)
	canReceive := want.Mode == ModeGrowing && !d.HasStreams()
	switch {
	case have.Mode == ModeGrown:
		return d.replaceStore()
	case canReceive && have.Cluster != "": // Its Raft log binds it to its names.
		return d.WriteMarker(have.WithMode(ModeGrowing))
	case isUnclaimed, canReceive:
		if err := d.createStore(); err != nil { // A marker without a store then proves a loss.
			return err
		}
		want.Version = 1
		want.Server = cmp.Or(want.Server, have.Server, RandomServerName())
		return d.WriteMarker(want)
	}
	if stored, _ := readMarker(d.Path); have.Server != "" && stored != have { // The identity restores a damaged marker.
		return d.WriteMarker(have)
	}
	return nil
}

// checkMarker returns an error if the directory belongs to another server, cluster or mode.
func (d *Dir) checkMarker(want Marker) error {
	switch {
	case d.Marker.Mode != want.Mode:
		return wrongModeError(d.Path, d.Marker.Mode, want.Mode)
	case d.Marker.Cluster != want.Cluster:
		return failure.Errorf(failure.ErrDirMode,
			"directory %s belongs to the cluster %q, not to %q: correct Cluster.Name (CATGA_CLUSTER), "+
				"which names the cluster of NATS servers, or choose another directory", d.Path, d.Marker.Cluster, want.Cluster)
	case want.Server != "" && d.Marker.Server != want.Server:
		return failure.Errorf(failure.ErrDirMode,
			"directory %s belongs to the server %q, not to %q: correct Name or leave it empty, "+
				"or choose another directory", d.Path, d.Marker.Server, want.Server)
	}
	return nil
}

func readMarker(path string) (Marker, error) {
	file := filepath.Join(path, markerFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Marker{}, err
	}
	if err != nil {
		return Marker{}, failure.UnusableDir(path, err)
	}
	var m Marker
	if err := json.Unmarshal(text, &m); err != nil || m.Mode == "" || m.Server == "" {
		return Marker{}, failure.Errorf(failure.ErrDirUnusable,
			"%s cannot be read (%w): restore it, or remove it if the directory belongs to a standalone server",
			file, cmp.Or(err, errors.New("it lacks the mode or the server")))
	}
	return m, nil
}

// WriteMarker replaces the marker atomically.
func (d *Dir) WriteMarker(m Marker) error {
	text, err := json.MarshalIndent(m, "", "\t")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(d.Path, markerFile), append(text, '\n')); err != nil {
		return failure.UnusableDir(d.Path, err)
	}
	d.Marker = m
	return nil
}

func wrongModeError(path, mode, want string) error {
	advice := "start it as before and take a backup, then start with an empty directory and RestoreFrom"
	switch mode {
	case ModeStandalone:
		advice = "set Cluster.Grow (CATGA_GROW=true) on all servers to bring them into the cluster"
	case ModeGrowing:
		return failure.Errorf(failure.ErrDirMode,
			"directory %s belongs to a cluster that has not finished growing or restoring: "+
				"set Cluster.Grow (CATGA_GROW=true) or RestoreFrom on all servers again, or empty the directory to abandon that", path)
	}
	return failure.Errorf(failure.ErrDirMode,
		"directory %s was created in mode %q and would lose its streams in mode %q: %s", path, mode, want, advice)
}

// RandomServerName returns a name for a server that has none.
func RandomServerName() string { return "catga-" + strings.ToLower(rand.Text()[:10]) }

package embedded

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// A data directory contains catga.lock and catga.pid (see lock.go), the marker file, and the store of nats-server. That of
// a clustered server also has its identity (see identity.go) and the names of its peers (see peers.go).
const (
	markerFile = "catga.json"
	storeDir   = "jetstream"
	stagingDir = "catga.grow" // the data directory of the store that will replace a standalone one
	// restoredFile is empty. In modeGrowing it says that the streams are from an unfinished restore, and in modeCluster that
	// the restore is complete.
	restoredFile = "catga.restored"
)

// These are the values of marker.Mode.
const (
	modeStandalone = "alone"
	modeCluster    = "cluster"
	modeGrowing    = "growing" // The store is clustered, and may hold an incomplete copy of a standalone server or a backup.
	modeGrown      = "grown"   // The staged store is complete, and must replace the standalone one.
)

// marker identifies the server that a directory belongs to. Its JSON form is part of the storage format.
type marker struct {
	Version int    `json:"version"`
	Mode    string `json:"mode"`
	Server  string `json:"server"`
	Cluster string `json:"cluster,omitempty"`
}

func (m marker) withMode(mode string) marker {
	m.Mode = mode
	return m
}

// dataDir is a data directory that this process has locked.
type dataDir struct {
	path   string
	lock   *dirLock
	marker marker
}

// openDir locks a directory and checks that its marker matches want. It creates the directory and the marker if
// necessary.
func openDir(path string, want marker) (_ *dataDir, err error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, unusableDirError(path, err)
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = lock.release()
		}
	}()
	d := &dataDir{path: path, lock: lock}
	if _, ok := readIdentity(path); !ok { // A new store must not revive these.
		_ = os.Remove(filepath.Join(path, identityFile))
		_ = os.Remove(filepath.Join(path, restoredFile))
	}
	if d.marker, err = identifyDir(path); err != nil {
		return nil, err
	}
	if want.Mode == modeGrowing && d.marker.Mode != modeGrowing { // An earlier restore says nothing about what follows.
		if err := d.markRestored(false); err != nil {
			return nil, err
		}
	}
	if err := d.prepare(want); err != nil {
		return nil, err
	}
	if err := d.checkMarker(want); err != nil {
		return nil, err
	}
	return d, nil
}

// identifyDir returns the marker of a directory. The directory of a plain nats-server has only a mode, and a new one has
// the zero marker.
func identifyDir(path string) (marker, error) {
	m, err := readMarker(path)
	if id, ok := readIdentity(path); ok && m.Mode != modeGrowing { // It has a checksum, unlike the marker.
		return marker{Version: 1, Mode: modeCluster, Server: id.Server, Cluster: id.Cluster}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	if _, err := os.Stat(metaDir(path)); err == nil {
		m.Mode = modeCluster
	} else if _, err := os.Stat(filepath.Join(path, storeDir)); err == nil {
		m.Mode = modeStandalone
	}
	return m, nil
}

// prepare gives the directory the wanted mode if that loses nothing.
func (d *dataDir) prepare(want marker) error {
	have := d.marker
	isUnclaimed := have.Server == "" && (have.Mode == "" || have.Mode == want.Mode)
	canReceive := want.Mode == modeGrowing && !hasStreams(d.path)
	switch {
	case have.Mode == modeGrown:
		return d.replaceStore()
	case canReceive && have.Cluster != "": // Its Raft log binds it to its names.
		return d.writeMarker(have.withMode(modeGrowing))
	case isUnclaimed, canReceive:
		want.Version = 1
		want.Server = cmp.Or(want.Server, have.Server, randomServerName())
		return d.writeMarker(want)
	}
	if stored, _ := readMarker(d.path); have.Server != "" && stored != have { // The identity restores a damaged marker.
		return d.writeMarker(have)
	}
	return nil
}

// checkMarker returns an error if the directory belongs to another server, cluster or mode.
func (d *dataDir) checkMarker(want marker) error {
	switch {
	case d.marker.Mode != want.Mode:
		return wrongModeError(d.path, d.marker.Mode, want.Mode)
	case d.marker.Cluster != want.Cluster:
		return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
			"directory %s belongs to the cluster %q, not to %q: correct Cluster.Name (CATGA_CLUSTER), "+
				"which names the cluster of NATS servers, or choose another directory", d.path, d.marker.Cluster, want.Cluster)}
	case want.Server != "" && d.marker.Server != want.Server:
		return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
			"directory %s belongs to the server %q, not to %q: correct Name or leave it empty, "+
				"or choose another directory", d.path, d.marker.Server, want.Server)}
	}
	return nil
}

func readMarker(path string) (marker, error) {
	file := filepath.Join(path, markerFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return marker{}, err
	}
	if err != nil {
		return marker{}, unusableDirError(path, err)
	}
	var m marker
	if err := json.Unmarshal(text, &m); err != nil || m.Mode == "" || m.Server == "" {
		return marker{}, &detailedError{sentinel: ErrDirUnusable, causes: []error{err}, text: fmt.Sprintf(
			"%s cannot be read (%v): restore it, or remove it if the directory belongs to a standalone server", file, err)}
	}
	return m, nil
}

func (d *dataDir) writeMarker(m marker) error {
	text, err := json.MarshalIndent(m, "", "\t")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(d.path, markerFile), append(text, '\n')); err != nil {
		return unusableDirError(d.path, err)
	}
	d.marker = m
	return nil
}

func wrongModeError(path, mode, want string) error {
	advice := "start it as before and take a backup, then start with an empty directory and RestoreFrom"
	switch mode {
	case modeStandalone:
		advice = "set Cluster.Grow (CATGA_GROW=true) on all servers to bring them into the cluster"
	case modeGrowing:
		return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
			"directory %s belongs to a cluster that has not finished growing or restoring: "+
				"set Cluster.Grow (CATGA_GROW=true) or RestoreFrom on all servers again, or empty the directory to abandon that", path)}
	}
	return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
		"directory %s was created in mode %q and would lose its streams in mode %q: %s", path, mode, want, advice)}
}

func randomServerName() string { return "catga-" + strings.ToLower(rand.Text()[:10]) }

// removeIncompleteStreams removes streams whose creation was interrupted by a crash, and returns their directories.
// nats-server cannot recover them and would stay unhealthy. No client has seen such a stream, because meta.sum, the
// last file to be written, is missing and there are no messages.
func (d *dataDir) removeIncompleteStreams() (removed []string) {
	for _, s := range globIn(d.path, storeDir+"/*/streams/*") {
		if _, err := os.Stat(filepath.Join(s, "meta.sum")); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if holdsData(s) || os.RemoveAll(s) != nil {
			continue
		}
		removed = append(removed, s)
	}
	return removed
}

// removeKeylessBlocks removes the empty blocks of encrypted streams and Raft logs whose key a crash has kept from being
// written. nats-server would try to encrypt them, and fail to recover the stream.
func (d *dataDir) removeKeylessBlocks() {
	for _, key := range globIn(d.path, storeDir+"/*/*/*/"+server.JetStreamMetaFileKey) {
		for _, block := range globIn(filepath.Dir(key), "msgs/*.blk") {
			_, keyErr := os.Stat(strings.TrimSuffix(block, ".blk") + ".key")
			if info, err := os.Stat(block); err == nil && info.Size() == 0 && errors.Is(keyErr, fs.ErrNotExist) {
				_ = os.Remove(block) // Otherwise Start reports the stream.
			}
		}
	}
}

// holdsData reports whether the directory of a stream may contain messages or consumers. If in doubt, it reports true.
func holdsData(stream string) bool {
	if hasUnknownEntries(stream, "msgs", "obs", server.JetStreamMetaFile, server.JetStreamMetaFileSum, server.JetStreamMetaFileKey) {
		return true
	}
	for _, sub := range []string{"msgs", "obs"} {
		files, err := os.ReadDir(filepath.Join(stream, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return true
		}
		for _, f := range files {
			if i, err := f.Info(); err != nil || i.IsDir() || i.Size() > 0 {
				return true
			}
		}
	}
	return false
}

// hasUnknownEntries reports whether a directory cannot be listed, or has anything but the known entries, their temporary
// copies and hidden files. A program can link a newer nats-server, which may keep its data under other names.
func hasUnknownEntries(dir string, known ...string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return !strings.HasPrefix(e.Name(), ".") && !slices.Contains(known, strings.TrimSuffix(e.Name(), ".tmp"))
	})
}

// globIn returns the paths in dir that match a pattern. Unlike with filepath.Glob, dir may contain special characters.
func globIn(dir, pattern string) (paths []string) {
	names, _ := fs.Glob(os.DirFS(dir), pattern) // The patterns are constants.
	for _, name := range names {
		paths = append(paths, filepath.Join(dir, filepath.FromSlash(name)))
	}
	return paths
}

// listStreamDirs returns the directories of the streams in a data directory, except those that nats-server is deleting.
func listStreamDirs(dir string) []string { return globIn(dir, storeDir+"/*/streams/[^.]*") }

// listConsumerDirs returns the directories of the consumers in that of a stream, except those that are incomplete.
func listConsumerDirs(stream string) (consumers []string) {
	for _, checksum := range globIn(stream, "obs/*/"+server.JetStreamMetaFileSum) {
		consumers = append(consumers, filepath.Dir(checksum))
	}
	return consumers
}

// hasStreams reports whether a data directory has streams. If a part of it cannot be listed or is not recognized, it
// reports true.
func hasStreams(dir string) bool {
	account := filepath.Join(dir, storeDir, server.DEFAULT_GLOBAL_ACCOUNT)
	if hasUnknownEntries(account, "streams", "__snapshots__") {
		return true
	}
	_, err := os.ReadDir(filepath.Join(account, "streams"))
	return err != nil && !errors.Is(err, fs.ErrNotExist) || len(listStreamDirs(dir)) > 0
}

// dirSize returns the total size of the files under path, in bytes.
func dirSize(path string) (sum int64) {
	_ = filepath.WalkDir(path, func(_ string, f fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // nats-server reports it
		}
		if i, err := f.Info(); err == nil && !i.IsDir() {
			sum += i.Size()
		}
		return nil
	})
	return sum
}

func (d *dataDir) close() error { return d.lock.release() }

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
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// A data directory contains catga.lock and catga.pid (see lock.go), the marker file, and the store of nats-server.
const (
	markerFile = "catga.json"
	storeDir   = "jetstream"
)

// These are the values of marker.Mode.
const (
	modeStandalone = "alone"
	modeCluster    = "cluster"
)

// marker identifies the server that a directory belongs to. Its JSON form is part of the storage format.
type marker struct {
	Version int    `json:"version"`
	Mode    string `json:"mode"`
	Server  string `json:"server"`
	Cluster string `json:"cluster,omitempty"`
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
	if d.marker, err = readMarker(path); errors.Is(err, fs.ErrNotExist) {
		err = d.createMarker(want)
	}
	if err == nil {
		err = d.checkMarker(want)
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// checkMarker returns an error if the directory belongs to another server, cluster or mode.
func (d *dataDir) checkMarker(want marker) error {
	switch {
	case d.marker.Mode != want.Mode:
		return wrongModeError(d.path, d.marker.Mode, want.Mode)
	case d.marker.Cluster != want.Cluster:
		return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
			"directory %s belongs to the cluster %q, not to %q: correct Cluster.Name, "+
				"or choose another directory", d.path, d.marker.Cluster, want.Cluster)}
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

// createMarker writes the marker of a directory that has none. The directory must be new, or come from a plain
// nats-server that ran in the same mode.
func (d *dataDir) createMarker(want marker) error {
	mode := want.Mode
	if _, err := os.Stat(metaDir(d.path)); err == nil {
		mode = modeCluster
	} else if _, err := os.Stat(filepath.Join(d.path, storeDir)); err == nil {
		mode = modeStandalone
	}
	if mode != want.Mode {
		return wrongModeError(d.path, mode, want.Mode)
	}
	d.marker = want
	d.marker.Version, d.marker.Server = 1, cmp.Or(want.Server, randomServerName())
	text, err := json.MarshalIndent(d.marker, "", "\t")
	if err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(d.path, markerFile), append(text, '\n')); err != nil {
		return unusableDirError(d.path, err)
	}
	return nil
}

func wrongModeError(path, mode, want string) error {
	return &detailedError{sentinel: ErrDirMode, text: fmt.Sprintf(
		"directory %s was created in mode %q and would lose its streams in mode %q: "+
			"start it as before and call admin.Backup, then start with an empty directory and call admin.Restore",
		path, mode, want)}
}

func randomServerName() string { return "catga-" + strings.ToLower(rand.Text()[:10]) }

// writeSynced replaces a file atomically: after a power loss it has either the old or the new content.
func writeSynced(file string, content []byte) error {
	tmp := file + ".tmp"
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(tmp, file)
}

// removeIncompleteStreams removes streams whose creation was interrupted by a crash, and returns their directories.
// nats-server cannot recover them and would stay unhealthy. No client has seen such a stream, because meta.sum, the
// last file to be written, is missing and there are no messages.
func (d *dataDir) removeIncompleteStreams() (removed []string) {
	streams, _ := fs.Glob(os.DirFS(d.path), storeDir+"/*/streams/*")
	for _, name := range streams {
		s := filepath.Join(d.path, filepath.FromSlash(name))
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

// holdsData reports whether the directory of a stream may contain messages or consumers. If in doubt, it reports true.
func holdsData(stream string) bool {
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

// sumReservations returns the total of the size limits of the streams in a data directory, unless they are encrypted.
func sumReservations(dir string) (sum int64) {
	files := os.DirFS(dir)
	names, _ := fs.Glob(files, storeDir+"/*/streams/*/"+server.JetStreamMetaFile) // The pattern is valid.
	for _, name := range names {
		var config server.StreamConfig
		if data, err := fs.ReadFile(files, name); err == nil && json.Unmarshal(data, &config) == nil {
			sum += max(config.MaxBytes, 0)
		}
	}
	return sum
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

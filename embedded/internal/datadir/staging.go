package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

// OpenStaging opens the staging directory. It discards what an attempt with other names has left, because a mistyped name
// must not bind the directory.
func (d *Dir) OpenStaging(want Marker) (*Dir, error) {
	path := filepath.Join(d.Path, stagingDir)
	if earlier, err := readMarker(path); err != nil || earlier.Server != want.Server || earlier.Cluster != want.Cluster {
		d.RemoveStaging()
	}
	return OpenAs(path, want)
}

// replaceStore replaces the standalone store with the staged one, after the source has committed. It can be repeated
// after a crash at any point.
func (d *Dir) replaceStore() error {
	if err := d.MoveStagedStore(); err != nil {
		return failure.UnusableDir(d.Path, err)
	}
	return d.WriteMarker(d.Marker.WithMode(ModeCluster))
}

// MoveStagedStore replaces the store with that of the staging directory, if there is one.
func (d *Dir) MoveStagedStore() error {
	staged := filepath.Join(d.Path, stagingDir, filestore.DirName)
	_, err := os.Stat(staged)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // It was moved before a crash.
	}
	if err != nil {
		return err
	}
	if err := os.RemoveAll(d.Store()); err != nil {
		return err
	}
	defer durable.SyncDir(d.Path)
	return os.Rename(staged, d.Store())
}

// IsRestored reports whether a restore has filled the directory or, in ModeGrowing, has begun to fill it.
func (d *Dir) IsRestored() bool { return d.hasFlag(restoredFile) }

// MarkRestored sets what IsRestored reports.
func (d *Dir) MarkRestored(isRestored bool) error { return d.setFlag(restoredFile, isRestored) }

// hasFlag reports whether an empty file that stands for a flag exists.
func (d *Dir) hasFlag(name string) bool {
	_, err := os.Stat(filepath.Join(d.Path, name))
	return err == nil
}

func (d *Dir) setFlag(name string, isSet bool) (err error) {
	file := filepath.Join(d.Path, name)
	switch {
	case isSet == d.hasFlag(name):
	case isSet:
		err = durable.WriteFile(file, nil)
	default:
		err = durable.Remove(file)
	}
	return failure.UnusableDir(d.Path, err)
}

// RemoveStaging removes the staging directory, if there is one.
func (d *Dir) RemoveStaging() { _ = os.RemoveAll(filepath.Join(d.Path, stagingDir)) }

package embedded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// replaceStore replaces the standalone store with the staged one, after the source has committed. It can be repeated
// after a crash at any point.
func (d *dataDir) replaceStore() error {
	if err := moveStagedStore(d.path); err != nil {
		return unusableDirError(d.path, err)
	}
	return d.writeMarker(d.marker.withMode(modeCluster))
}

func moveStagedStore(dir string) error {
	staged := filepath.Join(dir, stagingDir, storeDir)
	store := filepath.Join(dir, storeDir)
	_, err := os.Stat(staged)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // It was moved before a crash.
	}
	if err != nil {
		return err
	}
	if err := os.RemoveAll(store); err != nil {
		return err
	}
	defer durable.SyncDir(dir)
	return os.Rename(staged, store)
}

// isRestored reports whether the directory has the restoredFile.
func (d *dataDir) isRestored() bool {
	_, err := os.Stat(filepath.Join(d.path, restoredFile))
	return err == nil
}

func (d *dataDir) markRestored(isRestored bool) (err error) {
	file := filepath.Join(d.path, restoredFile)
	switch {
	case isRestored == d.isRestored():
	case isRestored:
		err = durable.WriteFile(file, nil)
	default:
		err = durable.Remove(file)
	}
	if err != nil {
		return unusableDirError(d.path, err)
	}
	return nil
}

// removeStaging removes the staging directory, if there is one.
func (d *dataDir) removeStaging() { _ = os.RemoveAll(filepath.Join(d.path, stagingDir)) }

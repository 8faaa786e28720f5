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

// removeStaging removes the staging directory, if a growth has created it.
func (d *dataDir) removeStaging() { _ = os.RemoveAll(filepath.Join(d.path, stagingDir)) }

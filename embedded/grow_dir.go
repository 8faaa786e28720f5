package embedded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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
	defer syncDir(dir)
	return os.Rename(staged, store)
}

// removeStaging removes the staging directory, if a growth has created it.
func (d *dataDir) removeStaging() { _ = os.RemoveAll(filepath.Join(d.path, stagingDir)) }

// syncTree syncs all files and directories under root to disk, except those that are removed meanwhile.
func syncTree(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir():
			syncDir(path)
		default:
			err = syncPath(path, os.O_WRONLY) // Windows syncs only what is open for writing.
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// syncDir makes the renames in a directory durable. It ignores errors, because some systems cannot sync directories.
func syncDir(dir string) { _ = syncPath(dir, os.O_RDONLY) }

func syncPath(path string, flag int) error {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

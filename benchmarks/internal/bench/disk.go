package bench

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// DiskBytes returns the combined size of the files of all servers.
func (ss *Servers) DiskBytes() (total int64, err error) {
	err = filepath.WalkDir(ss.dir, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // The servers are running, and remove files.
			return nil
		}
		if err == nil && !info.IsDir() {
			total += info.Size()
		}
		return err
	})
	return total, err
}

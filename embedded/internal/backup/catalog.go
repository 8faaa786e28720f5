package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Summary describes a backup that a restore can choose. Its JSON form is part of the protocol.
type Summary struct {
	Server  string    `json:"server,omitempty"` // that has the backup, if there are several
	Dir     string    `json:"dir"`
	Began   time.Time `json:"began"`
	Lineage Lineage   `json:"lineage,omitempty"`
	IsNamed bool      `json:"is_named,omitempty"` // The path is the backup itself, and not a directory of backups.
	IsEmpty bool      `json:"is_empty,omitempty"` // It has no streams.
	Damage  string    `json:"damage,omitempty"`
}

// List returns the backup at path, or else the finished backups in that directory. It fails if there is none although the
// directory is not empty, because the path is probably wrong.
func List(path string) ([]Summary, error) {
	files, err := listBackupDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: correct the path, mount the volume with the backups, or create the directory if there are none yet", err)
	}
	if err != nil {
		return nil, err
	}
	if isBackup(path) {
		s, err := summarize(path)
		s.IsNamed = true
		return []Summary{s}, err
	}
	var found []Summary
	var others []string
	for _, f := range files {
		dir := filepath.Join(path, f.Name())
		_, isPeriodic := parseNameTime(f.Name())
		switch {
		case filepath.Ext(dir) == partialSuffix:
		case isDir(dir) && (isPeriodic || isBackup(dir)):
			if s, err := summarize(dir); err == nil {
				found = append(found, s)
			}
		default:
			others = append(others, f.Name())
		}
	}
	if len(found) == 0 && len(others) > 0 {
		return nil, fmt.Errorf("%s contains %s, but no backup: name a backup, or the directory that holds the backups", path, others[0])
	}
	return found, nil
}

// isBackup reports whether dir has any part of a backup. A directory that cannot be read may be one.
func isBackup(dir string) bool {
	files, err := listBackupDir(dir)
	return err != nil || slices.ContainsFunc(files, func(f os.DirEntry) bool {
		folder := filepath.Join(dir, f.Name())
		isStream := exists(filepath.Join(folder, infoFile)) || exists(filepath.Join(folder, dataFile))
		return f.Name() == manifestFile || f.Name() == workDir || isStream
	})
}

// summarize fails only for a backup that is unfinished.
func summarize(dir string) (Summary, error) {
	b, err := Open(dir)
	if errors.Is(err, errIncomplete) {
		return Summary{}, err
	}
	if err != nil {
		b.Streams = nil // Their last message may be much older than the backup.
		return Summary{Dir: dir, Began: b.Began(), Lineage: b.Lineage(), Damage: err.Error()}, nil
	}
	return Summary{Dir: dir, Began: b.Began(), Lineage: b.Lineage(), IsEmpty: len(b.Streams) == 0}, nil
}

// Find opens the backup that Choose picks at path.
func Find(path string) (*Stored, error) {
	found, err := List(path)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s contains no streams, and no finished backup", path)
	}
	chosen, err := Choose(found)
	if err != nil {
		return nil, err
	}
	return Open(chosen.Dir)
}

// Package durable changes files so that the change survives a power failure.
package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// WriteFile replaces a file atomically: after a power loss it has either the old or the new content.
func WriteFile(file string, content []byte) error {
	tmp := file + ".tmp"
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		_ = os.Remove(tmp) // The disk may be full.
		return err
	}
	defer SyncDir(filepath.Dir(file))
	return os.Rename(tmp, file)
}

// WriteJSON is like WriteFile, and writes one line of JSON followed by a line with its checksum.
func WriteJSON(file string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return WriteFile(file, fmt.Appendf(text, "\n%s", formatChecksum(text)))
}

// ReadJSON reads what WriteJSON has written, and fails if that has changed.
func ReadJSON(file string, value any) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	text, checksum, _ := bytes.Cut(content, []byte("\n"))
	if string(checksum) != formatChecksum(text) {
		return fmt.Errorf("%s has a wrong checksum", file)
	}
	return json.Unmarshal(text, value)
}

func formatChecksum(text []byte) string { return fmt.Sprintf("%08x\n", crc32.ChecksumIEEE(text)) }

// Move renames a file or directory, and creates the parents of the destination.
func Move(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	defer SyncDir(filepath.Dir(from))
	defer SyncDir(filepath.Dir(to))
	return os.Rename(from, to)
}

// Remove removes a file if it exists.
func Remove(file string) error {
	err := os.Remove(file)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	SyncDir(filepath.Dir(file))
	return err
}

// SyncTree syncs all files and directories under root to disk, except those that are removed meanwhile.
func SyncTree(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir():
			SyncDir(path)
		default:
			err = SyncFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// SyncFile syncs the content of a file. It opens the file for writing, which Windows requires.
func SyncFile(file string) error { return syncPath(file, os.O_WRONLY) }

// SyncDir makes the renames in a directory durable. It ignores errors, because some systems cannot sync directories.
func SyncDir(dir string) { _ = syncPath(dir, os.O_RDONLY) }

func syncPath(path string, flag int) error {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

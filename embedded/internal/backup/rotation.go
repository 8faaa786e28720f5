package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// timeLayout sorts by time, and is a valid file name on Windows.
const timeLayout = "20060102T150405Z"

// Rotation is a directory of periodic backups. It touches only the subdirectories that it has named itself.
type Rotation struct {
	Dir, Prefix string
	Keep        int
	Every       time.Duration
}

// Add writes a backup, and returns its directory. That has its final name only once it is complete.
func (r Rotation) Add(ctx context.Context, nc *nats.Conn, now time.Time) (string, error) {
	if err := r.removePartial(); err != nil {
		return "", err
	}
	dir := r.path(now)
	if err := Write(ctx, nc, dir+partialSuffix, nil); err != nil {
		_ = os.Remove(dir + partialSuffix) // Otherwise the next backup removes it.
		return "", err
	}
	defer syncDir(r.Dir)
	return dir, os.Rename(dir+partialSuffix, dir)
}

// Prune removes all but the latest Keep backups. It spares those that the schedule would still keep, so a cluster that
// restarts without its data cannot displace them in quick succession.
func (r Rotation) Prune(now time.Time) error {
	all, err := r.list("")
	if err != nil {
		return err
	}
	for _, began := range all[:max(len(all)-r.Keep, 0)] {
		if int64(now.Sub(began)/r.Every) < int64(r.Keep) {
			break
		}
		// A backup that is only half removed must not look complete.
		if err := os.Rename(r.path(began), r.path(began)+partialSuffix); err != nil {
			return err
		}
	}
	return r.removePartial()
}

func (r Rotation) removePartial() error {
	all, err := r.list(partialSuffix)
	for _, began := range all {
		err = errors.Join(err, os.RemoveAll(r.path(began)+partialSuffix))
	}
	return err
}

func (r Rotation) path(began time.Time) string {
	return filepath.Join(r.Dir, r.Prefix+began.UTC().Format(timeLayout))
}

// list returns the times of the backups whose names have a suffix, oldest first.
func (r Rotation) list(suffix string) (all []time.Time, err error) {
	files, err := os.ReadDir(r.Dir)
	for _, f := range files {
		rest, isOwn := strings.CutPrefix(f.Name(), r.Prefix)
		if began, err := time.Parse(timeLayout+suffix, rest); isOwn && err == nil && f.IsDir() {
			all = append(all, began)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return all, err
}

package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/restore"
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
	for isDir(r.path(now)) { // Another node has written one in this second.
		now = now.Add(time.Second)
	}
	dir := r.path(now)
	if err := writeAt(ctx, nc, dir+partialSuffix, now, nil); err != nil {
		_ = os.Remove(dir + partialSuffix) // Otherwise the next backup removes it.
		return "", err
	}
	defer syncDir(r.Dir)
	return dir, os.Rename(dir+partialSuffix, dir)
}

// Prune removes all but the latest Keep backups that have the lineage of the one in latest. It spares those that the schedule
// would still keep, so that backups in quick succession displace none.
func (r Rotation) Prune(latest string, now time.Time) error {
	all, _, err := r.splitByLineage(latest)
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

// ListForeign returns the directories of the backups that have another lineage than the one in latest, oldest first.
func (r Rotation) ListForeign(latest string) ([]string, error) {
	_, foreign, err := r.splitByLineage(latest)
	return foreign, err
}

// splitByLineage omits the backups that are too damaged to tell.
func (r Rotation) splitByLineage(latest string) (own []time.Time, foreign []string, _ error) {
	reference, err := Open(latest)
	if err != nil {
		return nil, nil, err
	}
	all, err := r.list("")
	for _, began := range all {
		switch b, err := Open(r.path(began)); {
		case err != nil && !b.HasManifest():
		case b.sharesLineage(reference):
			own = append(own, began)
		default:
			foreign = append(foreign, b.Dir)
		}
	}
	return own, foreign, err
}

// sharesLineage compares b with a backup that has a manifest. If b is from an earlier release, the first sequence of a
// members bucket stands in for the lineage: it is the time of the bucket's creation, and every restore has kept it.
func (b *Stored) sharesLineage(reference *Stored) bool {
	if b.HasManifest() {
		return b.Lineage() == reference.Lineage()
	}
	return slices.ContainsFunc(b.Streams, func(old restore.Stream) bool {
		return isMembersBucket(old.Name) && slices.ContainsFunc(reference.Streams, func(s restore.Stream) bool {
			return s.Name == old.Name && s.Config.FirstSeq == old.Config.FirstSeq
		})
	})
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

// parseNameTime returns the time at the end of the name of a periodic backup.
func parseNameTime(name string) (_ time.Time, ok bool) {
	began, err := time.Parse(timeLayout, name[max(len(name)-len(timeLayout), 0):])
	return began, err == nil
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

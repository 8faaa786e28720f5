package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/embedded/internal/snapshot"
)

// errIncomplete marks a backup whose writing has not finished, as opposed to one that was damaged afterwards.
var errIncomplete = errors.New("is incomplete")

// Stored is a backup on disk.
type Stored struct {
	Dir     string
	Streams []restore.Stream // sorted by name
	// manifest is nil for the backups of earlier releases and of the nats command.
	manifest *manifest
	folders  []string // of the Streams
}

// Open reads the description of the backup in dir, and checks that no stream is missing. It does not read the messages.
func Open(dir string) (*Stored, error) {
	b := &Stored{Dir: dir}
	folders, err := listStreamFolders(dir)
	if err != nil {
		return b, err
	}
	if b.manifest, err = readManifest(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return b, b.damagedError(err)
	}
	if err := b.compareFolders(folders); err != nil {
		return b, b.damagedError(err)
	}
	for _, name := range folders {
		if err := b.addStream(name); err != nil {
			return b, b.damagedError(fmt.Errorf("stream %s: %w", name, err))
		}
	}
	return b, nil
}

func (b *Stored) damagedError(err error) error {
	return fmt.Errorf("the backup in %s is damaged: %w", b.Dir, err)
}

func listStreamFolders(dir string) (folders []string, err error) {
	files, err := listBackupDir(dir)
	for _, f := range files {
		switch name := f.Name(); {
		case !isDir(filepath.Join(dir, name)):
		case name == workDir:
			return nil, fmt.Errorf("%s %w, because its backup has failed or is still running: use another one", dir, errIncomplete)
		case filepath.Ext(name) == partialSuffix:
			return nil, fmt.Errorf("%s %w: back up again, or delete it to restore the others", filepath.Join(dir, name), errIncomplete)
		default:
			folders = append(folders, name)
		}
	}
	return folders, err
}

func (b *Stored) compareFolders(folders []string) error {
	if b.manifest == nil {
		if len(folders) == 0 {
			return errors.New("it contains no streams")
		}
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(b.manifest.Streams)) {
		if !slices.Contains(folders, name) {
			return fmt.Errorf("the folder of stream %s is missing", name)
		}
	}
	for _, name := range folders {
		if _, ok := b.manifest.Streams[name]; !ok {
			return fmt.Errorf("the folder %s is not in its %s", name, manifestFile)
		}
	}
	return nil
}

func (b *Stored) addStream(name string) error {
	text, err := os.ReadFile(filepath.Join(b.Dir, name, infoFile))
	if err != nil {
		return err
	}
	var info storedInfo
	if err := json.Unmarshal(text, &info); err != nil {
		return fmt.Errorf("%s: %w", infoFile, err)
	}
	if info.HasManifest && b.manifest == nil {
		return fmt.Errorf("the %s that lists it is missing", manifestFile)
	}
	open := func(context.Context) (io.ReadCloser, error) { return os.Open(filepath.Join(b.Dir, name, dataFile)) }
	s, err := restore.NewStream(info.Info, open)
	if err != nil {
		return fmt.Errorf("%s: %w", infoFile, err)
	}
	b.Streams = append(b.Streams, s)
	b.folders = append(b.folders, name)
	return nil
}

// HasManifest reports whether the backup lists its streams, so that a missing one is noticed.
func (b *Stored) HasManifest() bool { return b.manifest != nil }

// Lineage returns the lineage of the data, or "" if the backup has none.
func (b *Stored) Lineage() Lineage {
	if b.manifest == nil {
		return ""
	}
	return b.manifest.Lineage
}

// Began returns when the backup began. Without a manifest, that is the time in its name, or that of its last message.
func (b *Stored) Began() (began time.Time) {
	if b.manifest != nil {
		return b.manifest.Began
	}
	if named, ok := parseNameTime(filepath.Base(b.Dir)); ok {
		return named
	}
	for _, s := range b.Streams {
		if s.State.LastTime.After(began) {
			began = s.State.LastTime
		}
	}
	if info, err := os.Stat(b.Dir); began.IsZero() && err == nil {
		return info.ModTime().UTC()
	}
	return began
}

// Verify reads all files of the backup, and fails if one is damaged. It calls report before each stream.
func (b *Stored) Verify(ctx context.Context, report func(Progress)) error {
	var progress Progress
	for _, s := range b.Streams {
		progress.Total += s.State.Bytes
	}
	for i, name := range b.folders {
		progress.Step = "checking " + name
		report(progress)
		if err := b.verifyStream(ctx, name); err != nil {
			return cmp.Or(ctx.Err(), b.damagedError(fmt.Errorf("stream %s: %w", name, err)))
		}
		progress.Bytes += b.Streams[i].State.Bytes
	}
	return nil
}

func (b *Stored) verifyStream(ctx context.Context, name string) error {
	folder := filepath.Join(b.Dir, name)
	if b.manifest == nil {
		if isTransient(name) { // Its messages are not restored.
			return nil
		}
		return verifyCompression(ctx, filepath.Join(folder, dataFile))
	}
	found, err := hashStream(ctx, folder)
	switch want := b.manifest.Streams[name]; {
	case err != nil:
		return err
	case found.Info != want.Info:
		return fmt.Errorf("%s has a wrong checksum", infoFile)
	case found.Data != want.Data:
		return fmt.Errorf("%s has a wrong checksum", dataFile)
	}
	return nil
}

// verifyCompression relies on the checksums of the compressed blocks, and on the end mark of the current format.
func verifyCompression(ctx context.Context, path string) error {
	err := scanFile(path, func(snapshot.Entry) error { return ctx.Err() })
	if !errors.Is(err, snapshot.ErrFormat) {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, s2.NewReader(f))
	return err
}

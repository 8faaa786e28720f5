package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/catga/catga-go/embedded/internal/snapshot"
)

const (
	manifestFile    = "manifest.json"
	manifestVersion = 1
)

// manifest lists the content of a backup. Its JSON form is part of the storage format. It has no checksum of its own, so
// that an operator can take out a damaged stream.
type manifest struct {
	Version     int                      `json:"version"`
	Began       time.Time                `json:"began"`
	Lineage     Lineage                  `json:"lineage,omitempty"`
	IsClustered bool                     `json:"clustered"`
	Streams     map[string]manifestEntry `json:"streams"`
}

// manifestEntry holds the SHA-256 checksums of the files of one stream.
type manifestEntry struct {
	Info string `json:"backup.json"`
	Data string `json:"stream.tar.s2"`
}

// storedInfo is the content of an infoFile.
type storedInfo struct {
	snapshot.Info
	// HasManifest tells a backup that has lost its manifest from one of an earlier release.
	HasManifest bool `json:"catga_manifest,omitempty"`
}

// writeManifest describes the finished copies. It reads their files again, so the checksums are those of the disk.
func (b *backup) writeManifest(ctx context.Context) error {
	m := manifest{
		Version: manifestVersion, Began: b.began.UTC(), IsClustered: b.isClustered(), Streams: map[string]manifestEntry{},
	}
	for _, name := range slices.Sorted(maps.Keys(b.copies)) {
		c := b.copies[name]
		m.Lineage.Add(name, c.listed.Created, c.listed.Config.Metadata)
		entry, err := hashStream(ctx, c.dir)
		if err != nil {
			return err
		}
		m.Streams[name] = entry
	}
	return writeSynced(filepath.Join(b.dir, manifestFile), func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "\t")
		return encoder.Encode(m)
	})
}

func (b *backup) isClustered() bool {
	for _, c := range b.copies {
		if c.listed.Cluster != nil && c.listed.Cluster.Name != "" {
			return true
		}
	}
	return false
}

func readManifest(dir string) (*manifest, error) {
	text, err := os.ReadFile(filepath.Join(dir, manifestFile))
	if err != nil {
		return nil, err
	}
	var m manifest
	switch err := json.Unmarshal(text, &m); {
	case m.Version > manifestVersion:
		return nil, fmt.Errorf("%s has version %d: use a newer release of Catga", manifestFile, m.Version)
	case err != nil:
		return nil, fmt.Errorf("%s cannot be read: %w", manifestFile, err)
	case m.Version < 1 || m.Began.IsZero():
		return nil, fmt.Errorf("%s is not the manifest of a backup", manifestFile)
	}
	return &m, nil
}

func hashStream(ctx context.Context, folder string) (e manifestEntry, err error) {
	if e.Info, err = hashFile(ctx, filepath.Join(folder, infoFile)); err != nil {
		return e, err
	}
	e.Data, err = hashFile(ctx, filepath.Join(folder, dataFile))
	return e, err
}

func hashFile(ctx context.Context, path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.Close() })()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil && ctx.Err() == nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), ctx.Err()
}

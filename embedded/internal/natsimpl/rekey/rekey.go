// Package rekey rotates the encryption key of a stopped server.
//
// nats-server rotates only the keys of streams, so it would lose its consumers, and in a cluster fail to start. Before it
// starts, private scratch servers therefore re-encrypt copies of the consumers and Raft logs. One rename commits the
// copies, which then replace the originals, so a crash at any point loses nothing.
package rekey

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

const (
	rotatingDir = "catga.rotating" // the scratch servers and their results
	rotatedDir  = "catga.rotated"  // the committed results, laid out like the data directory

	consumerDirs = filestore.DirName + "/" + server.DEFAULT_GLOBAL_ACCOUNT + "/streams/[^.]*/obs/*"
	raftLogDirs  = filestore.DirName + "/" + server.DEFAULT_SYSTEM_ACCOUNT + "/_js_/*"
)

// Rotation re-encrypts the consumers and Raft logs of a data directory.
type Rotation struct {
	Dir         string
	Key, OldKey string
	IsClustered bool
}

// Run leaves everything unchanged that OldKey does not decrypt.
func (r Rotation) Run(ctx context.Context) error {
	err := r.finish() // An earlier rotation may have crashed.
	if err == nil && r.OldKey != "" {
		err = errors.Join(r.Prepare(ctx), r.finish())
	}
	if err != nil {
		return failure.Errorf(failure.ErrFailed, "cannot rotate the encryption key of %s: %w", r.Dir, err)
	}
	return nil
}

// Prepare writes and commits the copies. The next Run puts them in place.
func (r Rotation) Prepare(ctx context.Context) error {
	logs := listEncrypted(r.Dir, raftLogDirs)
	consumers, err := r.readConsumers(ctx, listEncrypted(r.Dir, consumerDirs))
	if err != nil || len(logs)+len(consumers) == 0 {
		return err
	}
	if err := os.MkdirAll(r.scratchPath("results"), 0o700); err != nil {
		return err
	}
	err = withScratchServer(ctx, r.scratchPath("new"), r.Key, r.OldKey, func(s scratchServer) error {
		for _, c := range consumers {
			if err := r.writeConsumer(s, c); err != nil {
				return fmt.Errorf("%s: %w", c.dir, err)
			}
		}
		for _, dir := range logs {
			if err := r.convertRaftLog(s, dir); err != nil {
				return fmt.Errorf("%s: %w", dir, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := durable.SyncTree(r.scratchPath("results")); err != nil {
		return err
	}
	defer durable.SyncDir(r.Dir)
	return os.Rename(r.scratchPath("results"), filepath.Join(r.Dir, rotatedDir))
}

// finish replaces the originals with the committed copies, and discards any others. It is idempotent.
func (r Rotation) finish() error {
	committed := filepath.Join(r.Dir, rotatedDir)
	for _, result := range slices.Concat(filestore.Glob(committed, consumerDirs), filestore.Glob(committed, raftLogDirs)) {
		original := rebasePath(result, committed, r.Dir)
		if err := os.RemoveAll(original); err != nil {
			return err
		}
		if err := os.Rename(result, original); err != nil {
			return err
		}
		durable.SyncDir(filepath.Dir(original))
	}
	return errors.Join(os.RemoveAll(committed), os.RemoveAll(r.scratchPath("")))
}

// convertRaftLog has the server recover a copy of a Raft log as a stream, which has the same format. The name of the Raft
// group stands for both the account and the stream when the keys are derived.
func (r Rotation) convertRaftLog(s scratchServer, dir string) error {
	group := filepath.Base(dir)
	copied := filepath.Join(s.Dir.Path, filestore.DirName, group, "streams", group)
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		return err
	}
	account, err := s.NATS.RegisterAccount(group)
	if err != nil {
		return err
	}
	if err := account.EnableJetStream(nil, nil); err != nil {
		return err
	}
	isLoaded := account.JetStreamUsage().Streams == 1
	if err := account.DisableJetStream(); err != nil {
		return err
	}
	if !isLoaded || bytes.Equal(readSealedKey(dir), readSealedKey(copied)) {
		return nil // It has the new key already, or the real server reports that it cannot read it.
	}
	// The index is that of a stream now. The real server rebuilds it, as after a crash.
	if err := os.RemoveAll(filepath.Join(copied, "msgs", "index.db")); err != nil {
		return err
	}
	return r.addResult(copied, dir)
}

// addResult moves the re-encrypted copy of a directory to the results.
func (r Rotation) addResult(copied, original string) error {
	result := rebasePath(original, r.Dir, r.scratchPath("results"))
	if err := os.MkdirAll(filepath.Dir(result), 0o700); err != nil {
		return err
	}
	return os.Rename(copied, result)
}

func (r Rotation) scratchPath(name string) string { return filepath.Join(r.Dir, rotatingDir, name) }

// rebasePath returns the counterpart, under the directory to, of a path under the directory from.
func rebasePath(path, from, to string) string {
	relative, _ := filepath.Rel(from, path) // It cannot fail for a path under from.
	return filepath.Join(to, relative)
}

// listEncrypted returns the directories that match a pattern and have a data key.
func listEncrypted(dir, pattern string) []string {
	return slices.DeleteFunc(filestore.Glob(dir, pattern), func(dir string) bool { return len(readSealedKey(dir)) == 0 })
}

func readSealedKey(dir string) []byte {
	key, _ := os.ReadFile(filepath.Join(dir, server.JetStreamMetaFileKey)) // nats-server reports any error.
	return key
}

// scratchServer is a standalone server without a listener.
type scratchServer struct {
	*instance.Instance
	streams map[string]server.StreamStore // those that ensureStream has created
}

func withScratchServer(ctx context.Context, path, key, oldKey string, use func(scratchServer) error) error {
	dir, err := datadir.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	discard := slog.New(slog.DiscardHandler)
	spec := instance.Spec{Log: discard, Loud: discard, Options: &server.Options{
		NoSigs: true, JetStream: true, JetStreamKey: key, JetStreamOldKey: oldKey, JetStreamMaxMemory: math.MaxInt32,
	}}
	// A canceled start would continue in the background, while its directory is removed.
	i, err := instance.Launch(context.WithoutCancel(ctx), spec.Standalone().Unsynced(), dir)
	if err != nil {
		return err
	}
	return errors.Join(use(scratchServer{i, map[string]server.StreamStore{}}), i.Stop())
}

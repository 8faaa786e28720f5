package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/wire"
)

// Restore recreates the streams of the backup in dir.
func Restore(ctx context.Context, nc *nats.Conn, dir string) error {
	folders, err := listBackupDir(dir)
	if err != nil {
		return err
	}
	var streams, transient []string
	for _, f := range folders {
		switch name := f.Name(); {
		case !f.IsDir():
		case name == workDir:
			return fmt.Errorf("%s is incomplete, because its backup has failed or is still running: use another one", dir)
		case filepath.Ext(name) == partialSuffix:
			return fmt.Errorf("%s is incomplete: back up again, or delete it to restore the others", name)
		case isTransient(name):
			transient = append(transient, name)
		default:
			streams = append(streams, name)
		}
	}
	if len(streams) == 0 {
		return fmt.Errorf("%s contains no streams", dir)
	}
	return whileConnected(ctx, nc, func(ctx context.Context) error {
		// The transient buckets come last, so that observers do not take an interrupted restore for a cluster.
		for _, name := range append(streams, transient...) {
			if err := restoreStream(ctx, nc, filepath.Join(dir, name)); err != nil {
				return fmt.Errorf("stream %s: %w", name, err)
			}
		}
		return nil
	})
}

// isTransient reports whether a stream is restored without its contents.
func isTransient(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && l.Transient
}

// restoreStream restores the stream in one subdirectory of a backup.
func restoreStream(ctx context.Context, nc *nats.Conn, folder string) error {
	text, err := os.ReadFile(filepath.Join(folder, infoFile))
	if err != nil {
		return err
	}
	var info snapshot.Info
	if err := json.Unmarshal(text, &info); err != nil {
		return fmt.Errorf("%s: %w", infoFile, err)
	}
	if isTransient(filepath.Base(folder)) {
		var state jetstream.StreamState
		if err := json.Unmarshal(info.State, &state); err != nil {
			return fmt.Errorf("%s: %w", infoFile, err)
		}
		// The sequences of locks are fencing tokens. They begin at the current time, as in a bucket that a node creates,
		// and so exceed those that were issued after the backup.
		return snapshot.CreateEmpty(ctx, nc, info, max(state.LastSeq+1, uint64(time.Now().UnixMicro())))
	}
	data, err := os.Open(filepath.Join(folder, dataFile))
	if err != nil {
		return err
	}
	defer data.Close()
	return snapshot.Restore(ctx, nc, info, data)
}

// whileConnected runs do with a context that is canceled if the connection drops, because chunks in flight are lost
// then.
func whileConnected(ctx context.Context, nc *nats.Conn, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lost := nc.StatusChanged(nats.RECONNECTING, nats.CLOSED)
	defer nc.RemoveStatusListener(lost) // This closes the channel.
	go func() {
		if _, ok := <-lost; ok {
			cancel(nats.ErrDisconnected)
		}
	}()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), nats.ErrDisconnected) {
		return fmt.Errorf("%w during the transfer: try again", nats.ErrDisconnected)
	}
	return err
}

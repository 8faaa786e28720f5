package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// retryTimeout is how long a backup keeps trying after its first failed attempt. It outlasts an election, the
	// failure detector, and most graceful shutdowns.
	retryTimeout = time.Minute
	// retryDelay lets the nodes work between two holds.
	retryDelay = 2 * time.Second
	// parallelStreams is how many streams are read concurrently.
	parallelStreams = 16
)

// Progress describes a running backup or restore.
type Progress = restore.Progress

// backup is the state of one call of Write.
type backup struct {
	nc       *nats.Conn
	began    time.Time
	dir      string                 // the workDir
	copies   map[string]*streamCopy // by the name of the stream
	caughtUp bool                   // whether the changes during the snapshots have been read
	progress Progress
	report   func(Progress)
}

// Write backs up all streams of the account into dir, which must be empty or not exist. It calls report, which may be
// nil, on the calling goroutine. After an error, dir contains nothing that Restore would accept.
func Write(ctx context.Context, nc *nats.Conn, dir string, report func(Progress)) error {
	return writeAt(ctx, nc, dir, clock.Of(nc).Now(), report)
}

func writeAt(ctx context.Context, nc *nats.Conn, dir string, began time.Time, report func(Progress)) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	files, err := listBackupDir(dir)
	if err != nil {
		return err
	}
	if len(files) > 0 {
		return fmt.Errorf("%s is not empty, it contains %s: choose another directory", dir, files[0].Name())
	}
	if report == nil {
		report = func(Progress) {}
	}
	b := &backup{nc: nc, began: began, dir: filepath.Join(dir, workDir), copies: map[string]*streamCopy{}, report: report}
	if err := os.Mkdir(b.dir, 0o700); err != nil {
		return err
	}
	if err := b.copyAndMerge(ctx); err != nil {
		return errors.Join(err, os.RemoveAll(b.dir))
	}
	for _, name := range append(slices.Collect(maps.Keys(b.copies)), manifestFile) {
		if err := os.Rename(filepath.Join(b.dir, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	syncDir(dir)
	defer syncDir(dir)
	return os.Remove(b.dir)
}

func (b *backup) copyAndMerge(ctx context.Context) error {
	defer func() {
		for _, c := range b.copies {
			c.closeTail()
		}
	}()
	if err := b.copyWithRetries(ctx); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(b.copies)) {
		c := b.copies[name]
		if c.hasChanges() {
			b.beginStep("writing " + name)
		}
		if err := c.finish(ctx); err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
	}
	return b.writeManifest(ctx)
}

// copyWithRetries makes attempts until the copies are consistent. Each continues where the previous one has stopped.
func (b *backup) copyWithRetries(ctx context.Context) error {
	var reason error
	var giveUpAt time.Time
	for {
		copied := len(b.copies)
		err := b.takeSnapshots(ctx)
		if err == nil {
			b.beginStep("catching up")
			err = b.cut(ctx)
		}
		if err == nil || isFinal(err) {
			return err
		}
		if reason == nil || len(b.copies) > copied {
			giveUpAt = time.Now().Add(retryTimeout)
		}
		if reason == nil || ctx.Err() == nil {
			reason = fmt.Errorf("cannot get a consistent copy: %w", err)
		}
		if ctx.Err() == nil {
			if time.Now().After(giveUpAt) {
				return reason
			}
			failed := b.progress
			failed.Retrying = err
			b.report(failed)
		}
		if !natsio.Sleep(ctx, retryDelay) {
			return fmt.Errorf("%w (%w)", reason, ctx.Err())
		}
	}
}

// isFinal reports whether another attempt cannot help.
func isFinal(err error) bool {
	_, isFileError := errors.AsType[*fs.PathError](err)
	return isFileError || errors.Is(err, errOldServer) || natsio.IsPermanent(err) && !errors.Is(err, jetstream.ErrStreamNotFound)
}

func (b *backup) beginStep(step string) {
	b.progress.Step = step
	b.report(b.progress)
}

// takeSnapshots copies the streams that have no copy yet, and discards the copies of deleted or reconfigured streams.
func (b *backup) takeSnapshots(ctx context.Context) error {
	streams, err := b.listStreams(ctx, func(name string) bool { return !wire.IsProbeStream(name) })
	if err != nil {
		return err
	}
	for name, c := range b.copies {
		if !c.isOf(streams[name]) {
			delete(b.copies, name)
			if err := c.discard(); err != nil {
				return err
			}
		}
	}
	var missing []*jetstream.StreamInfo
	b.progress.Total = b.progress.Bytes
	for _, name := range slices.Sorted(maps.Keys(streams)) {
		if b.copies[name] == nil {
			missing = append(missing, streams[name])
			b.progress.Total += streams[name].State.Bytes
		}
	}
	for _, info := range missing {
		if err := b.takeSnapshot(ctx, info); err != nil {
			return fmt.Errorf("stream %s: %w", info.Config.Name, err)
		}
	}
	return nil
}

func (b *backup) takeSnapshot(ctx context.Context, info *jetstream.StreamInfo) error {
	c := newStreamCopy(b.nc, info, b.dir)
	before := b.progress.Bytes
	b.beginStep("copying " + c.name)
	err := c.receiveSnapshot(ctx, func(bytes uint64) {
		b.progress.Bytes = before + min(bytes, info.State.Bytes)
		b.report(b.progress)
	})
	if err == nil && !c.opaque && isForeignBucket(info) {
		err = c.readToEnd(ctx, c.last) // The snapshot lacks the keys that were written meanwhile.
	}
	if err != nil {
		return errors.Join(err, c.discard())
	}
	b.progress.Bytes = before + info.State.Bytes
	b.copies[c.name] = c
	b.caughtUp = false
	return nil
}

// listing is the confirmed state of streams, by name.
type listing map[string]*jetstream.StreamInfo

func (b *backup) listStreams(ctx context.Context, match func(name string) bool) (listing, error) {
	// The server waits 4 s for a stream that does not respond, and only then names it.
	ctx, cancel := context.WithTimeout(ctx, 3*natsio.RequestTimeout)
	defer cancel()
	all, err := read.AccountStreams(ctx, b.nc, match)
	if err != nil {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	streams := listing{}
	for _, info := range all {
		streams[info.Config.Name] = info
	}
	return streams, nil
}

// isInCut reports whether a stream has to be consistent with the others.
func isInCut(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && !l.Transient || wire.IsStateStream(stream)
}

// isForeignBucket reports whether a stream backs a KV bucket of another program, and can be read in pages.
func isForeignBucket(info *jetstream.StreamInfo) bool {
	c := info.Config
	return wire.IsBucketStream(c.Name) && !isInCut(c.Name) && !isTransient(c.Name) && c.AllowDirect && c.Mirror == nil
}

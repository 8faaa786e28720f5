package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/filestore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/risk"
)

const (
	diskTick = time.Second
	// lazySyncAllowance is how late the periodic sync of Config.SyncEvery may finish.
	lazySyncAllowance = 30 * time.Second

	sealRetries    = 2
	sealRetryDelay = 100 * time.Millisecond

	// A restart helps once the disk has accepted a file of the size of the largest block in several consecutive ticks.
	probeFile    = "catga.probe"
	probeSize    = 8 << 20
	neededProbes = 4
)

// watchWrites fails the server if nats-server has stopped writing, which only a restart resumes. It first waits until the
// disk accepts writes again, so that a supervisor does not restart the process in a loop.
func (i *instance) watchWrites(ctx context.Context) {
	isStoreGone, release := watchDir(filepath.Join(i.dir.path, storeDir))
	defer release()
	var failure string
	for failure == "" {
		if !natsio.Sleep(ctx, diskTick) {
			return
		}
		if isStoreGone() {
			i.failWithoutStore()
			return
		}
		failure = i.findWriteFailure()
	}
	hasWarned := false
	for passed := 0; passed < neededProbes; {
		// nats-server also stops JetStream on a server that was removed from its cluster, which must not restart.
		if !natsio.Sleep(ctx, diskTick) || i.wasRemoved() {
			return
		}
		err := i.dir.probeDisk()
		if err == nil {
			i.writeFailure.Store(&failure)
			passed++
			continue
		}
		passed = 0
		i.writeFailure.Store(new(unusableDirError(i.dir.path, err).Error()))
		if !hasWarned {
			i.log.loud.Error("the server cannot write, and will stop for a restart once its disk accepts writes",
				"err", unusableDirError(i.dir.path, err), risk.Attr())
		}
		hasWarned = true
	}
	i.log.recordFatalError(&detailedError{sentinel: ErrFailed, text: fmt.Sprintf(
		"the server has stopped writing to %s (%s), and the disk accepts writes now: restart the process", i.dir.path, failure)})
}

// watchDir returns a function that reports whether a directory has been deleted or replaced since this call. The directory
// stays open until release, so that a new one cannot get its inode.
func watchDir(path string) (isGone func() bool, release func()) {
	dir, err := os.Open(path)
	if err != nil {
		return func() bool { return false }, func() {}
	}
	isGone = func() bool {
		current, err := os.Stat(path)
		if err != nil {
			return errors.Is(err, fs.ErrNotExist)
		}
		original, err := dir.Stat()
		return err == nil && !os.SameFile(original, current)
	}
	return isGone, func() { _ = dir.Close() }
}

// failWithoutStore stops a server whose store is gone, because nats-server would keep acknowledging writes to its open files.
func (i *instance) failWithoutStore() {
	failure := fmt.Sprintf("the files in %s were deleted or moved while the server was running", i.dir.path)
	i.writeFailure.Store(&failure)
	i.log.loud.Error("the server has lost its files, and stops", "dir", i.dir.path, risk.Attr())
	i.log.recordFatalError(&detailedError{sentinel: ErrFailed, text: failure +
		": restart the process, which copies the data from its peers; without peers, restore a backup"})
}

// WriteFailure implements natsio.SharedFate.
func (i *instance) WriteFailure() (server, failure string) {
	if text := i.writeFailure.Load(); text != nil {
		failure = *text
	}
	return i.srv.Name(), failure
}

func (i *instance) wasRemoved() bool { return i.set.Cluster.isEnabled() && !i.set.hasMetaLog() }

// findWriteFailure returns why nats-server has stopped writing, or "". A health check visits every consumer, so it runs only
// from a logged error until it passes.
func (i *instance) findWriteFailure() string {
	if !i.srv.JetStreamEnabled() {
		return "nats-server has disabled JetStream"
	}
	if !i.log.hasNewError.Swap(false) {
		return ""
	}
	for _, e := range i.srv.Healthz(&server.HealthzOptions{Details: true}).Errors {
		i.log.hasNewError.Store(true)
		if strings.Contains(e.Error, "write error") {
			return e.Error
		}
	}
	return ""
}

func (d *dataDir) probeDisk() error {
	file := filepath.Join(d.path, probeFile)
	defer func() { _ = os.Remove(file) }()
	content := make([]byte, probeSize)
	_, _ = rand.Read(content) // A file system may compress zeros.
	return durable.WriteFile(file, content)
}

// recordMarks keeps the high-water marks on disk, which tell a truncated stream from a torn write after a crash. Each is
// written one interval after it was read, when the messages below it have been synced.
func (i *instance) recordMarks(ctx context.Context) {
	interval := diskTick
	if i.set.SyncEvery > 0 {
		interval = i.set.SyncEvery + lazySyncAllowance
	}
	var written map[string]filestore.Mark
	for {
		marks := i.readMarks()
		if !natsio.Sleep(ctx, interval) {
			return
		}
		// A failed write can leave the last sequence number ahead of the disk. Older marks stay valid.
		if !maps.Equal(marks, written) && i.findWriteFailure() == "" && i.store.WriteMarks(marks) == nil {
			written = marks
		}
	}
}

func (i *instance) readMarks() map[string]filestore.Mark {
	info, err := i.srv.Jsz(&server.JSzOptions{Streams: true, Config: true})
	if err != nil {
		return nil
	}
	marks := map[string]filestore.Mark{}
	for name, s := range indexStreams(info) {
		if s.Config.Storage == server.FileStorage && s.Config.PersistMode != server.AsyncPersistMode {
			marks[name] = filestore.Mark{Created: s.Created, LastSeq: s.State.LastSeq, IsLazy: i.set.SyncEvery > 0}
		}
	}
	return marks
}

// prepareSeal returns the function that seals the store after the shutdown. A store that is in doubt gets no seal, so that the
// next start checks it as after a crash.
func (i *instance) prepareSeal() (seal func()) {
	if i.store == nil || len(i.report.Damaged())+len(i.listUnconfirmed()) > 0 || i.writeFailure.Load() != nil ||
		i.findWriteFailure() != "" {
		return func() {}
	}
	marks := i.readMarks()
	return func() {
		// The shutdown of nats-server does not wait for the last write of a consumer, which makes an attempt fail.
		retries := backoff.WithMaxRetries(backoff.NewConstantBackOff(sealRetryDelay), sealRetries)
		if err := backoff.Retry(func() error { return i.store.Seal(marks) }, retries); err != nil {
			i.log.warn("cannot record the files of the store: the next start checks them as after a crash", slog.Any("err", err))
		}
	}
}

// RecoveredAt implements natsio.SharedFate.
func (i *instance) RecoveredAt() time.Time { return i.recovered }

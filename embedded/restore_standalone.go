package embedded

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/natsio"
)

// restoreStandalone restores a backup if the directory of a standalone server has no streams. It loads the backup into the
// staging directory without syncing each message, syncs that once, and commits by renaming it.
func restoreStandalone(ctx context.Context, set settings) (err error) {
	if hasStreams(set.Dir) {
		return nil
	}
	dir, err := openDir(set.Dir, set.wantedMarker())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.close()) }()
	if hasStreams(set.Dir) { // Another process has used the directory before this one had the lock.
		return nil
	}
	w := newWaitLog(set, dir.marker.Server)
	v, err := awaitStandalonePlan(ctx, set, dir, w)
	if err != nil {
		return err
	}
	if v.action == actionStartEmpty {
		w.warnOfEmptyStart(set)
		return nil
	}
	stored, err := w.verifyBackup(ctx, v.backup)
	if err != nil {
		return err
	}
	dir.removeStaging()
	defer dir.removeStaging()
	if err := loadStandalone(ctx, set.forStagedRestore(dir.marker.Server), stored, w); err != nil {
		return err
	}
	w.log.Debug("syncing the restored data to disk")
	if err := durable.SyncTree(filepath.Join(dir.path, stagingDir)); err != nil {
		return unusableDirError(dir.path, err)
	}
	if err := moveStagedStore(dir.path); err != nil {
		return unusableDirError(dir.path, err)
	}
	w.warnOfRestore(v.backup)
	return nil
}

func awaitStandalonePlan(ctx context.Context, set settings, dir *dataDir, w *waitLog) (verdict, error) {
	own := listBackups(set.RestoreFrom, "")
	for {
		own.SetAside = dir.findSetAside()
		v, err := planRestore(survey{{name: dir.marker.Server, role: roleReceiver, inventory: &own}})
		if err != nil || v.action != actionWait {
			return v, err
		}
		if !natsio.Sleep(ctx, stagingPollInterval) {
			return v, notReadyError(ctx, v.reason)
		}
		w.logPeriodically(func() string { return v.reason })
	}
}

// forStagedRestore returns the settings of a standalone server that no other process can use.
func (s settings) forStagedRestore(name string) settings {
	s = s.forRole(roleReceiver)
	s.Name = name
	s.Dir = filepath.Join(s.Dir, stagingDir)
	s.listen = false
	s.SyncEvery = time.Hour
	s.OldEncryptionKey = ""
	s.isScratch = true
	return s
}

func loadStandalone(ctx context.Context, staged settings, stored *backup.Stored, w *waitLog) (err error) {
	inst, err := startInstance(ctx, staged)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.stop()) }()
	nc, err := nats.Connect("", inst.inProcessOption())
	if err != nil {
		return err
	}
	defer nc.Close()
	err = restore.NewLoader(stored.Source(), restore.Target{Conn: nc, Servers: 1, Report: w.logProgress}).Run(ctx)
	switch {
	case ctx.Err() != nil:
		return notReadyError(ctx, "the server is still restoring "+stored.Dir)
	case err != nil:
		return restoreError(fmt.Errorf("%s: %w: check MaxStore, MaxPayload and the free space", stored.Dir, err))
	}
	return nil
}

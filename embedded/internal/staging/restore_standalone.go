package staging

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/durable"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/integrity"
	"github.com/catga/catga-go/embedded/internal/restore"
)

// RestoreStandalone restores a backup into the directory of a standalone server that has no streams. It loads the backup into
// the staging directory without syncing each message, syncs that once, and commits by renaming it.
func RestoreStandalone(ctx context.Context, cfg Config) error {
	spec := cfg.Spec.Named(cfg.Dir.Marker.Server).Closed(string(roleReceiver)).Standalone().Unsynced()
	spec.Options.JetStreamOldKey = ""
	w := newWaitLog(cfg, spec.Loud)
	v, err := awaitStandalonePlan(ctx, cfg, w)
	if err != nil {
		return err
	}
	if v.action == actionStartEmpty {
		w.warnOfEmptyStart(cfg)
		return cfg.Dir.ReplaceLostStore() // The warning covers a store that is gone, too.
	}
	stored, err := w.verifyBackup(ctx, v.backup)
	if err != nil {
		return err
	}
	cfg.Dir.RemoveStaging()
	defer cfg.Dir.RemoveStaging()
	dir, err := cfg.Dir.OpenStaging(cfg.Dir.Marker)
	if err != nil {
		return err
	}
	if err := errors.Join(loadStandalone(ctx, spec, dir, stored, w), dir.Close()); err != nil {
		return err
	}
	w.log.Debug("syncing the restored data to disk")
	if err := durable.SyncTree(dir.Path); err != nil {
		return failure.UnusableDir(cfg.Dir.Path, err)
	}
	if err := cfg.Dir.MoveStagedStore(); err != nil {
		return failure.UnusableDir(cfg.Dir.Path, err)
	}
	w.warnOfRestore(v.backup)
	return nil
}

func awaitStandalonePlan(ctx context.Context, cfg Config, w *waitLog) (verdict, error) {
	own := listBackups(cfg.RestoreFrom, "")
	for {
		own.SetAside = findSetAside(cfg.Dir)
		v, err := planRestore(survey{{name: cfg.Dir.Marker.Server, role: roleReceiver, inventory: &own}})
		if err != nil || v.action != actionWait {
			return v, err
		}
		if err := w.waiter.Pause(ctx, pollInterval, func() string { return v.reason }); err != nil {
			return v, err
		}
	}
}

func loadStandalone(ctx context.Context, spec instance.Spec, dir *datadir.Dir, stored *backup.Stored, w *waitLog) (err error) {
	inst, err := integrity.NewStore(dir, spec, "").Launch(ctx, spec) // Without its seal, the usual start would report a crash.
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, inst.Stop()) }()
	nc, err := inst.Connect()
	if err != nil {
		return err
	}
	defer nc.Close()
	err = restore.NewLoader(stored.Source(), restore.Target{Conn: nc, Servers: 1, Report: w.logProgress}).Run(ctx)
	switch {
	case ctx.Err() != nil:
		return failure.NotReady(ctx, "the server is still restoring "+stored.Dir)
	case err != nil:
		return restoreError(fmt.Errorf("%s: %w: check MaxStore, MaxPayload and the free space", stored.Dir, err))
	}
	return nil
}

package staging

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// Config.RestoreFrom fills a staged cluster in which every server is a receiver, that is, has started without streams:
//
//  1. The servers exchange the lists of their backups, and all make the same choice (restore_plan.go).
//  2. Each forgets the identity of the cluster, and marks its directory as restored. They agree on a new identity, so a server that
//     returns with an old disk is refused, and keeps its data.
//  3. The server with the chosen backup verifies and loads it. It commits by rewriting its marker, and starts as usual.
//  4. The others see a member with that mark, and do the same.
//
// Until the commit, the next start discards what the cluster holds and begins again.

// restorer is a receiver's state in a restore.
type restorer struct {
	chosen         backup.Summary
	servesIdentity bool
	copier         *copier // nil until this server has verified the chosen backup

	// The handler of inventory requests reads these.
	loading atomic.Pointer[backup.Summary]
	problem atomic.Pointer[string]
}

// subscribeToInventories answers the other servers. They ask only if the cluster has no data, so the path is not read before.
func (r *receiver) subscribeToInventories() error {
	name := r.inst.NATS.Name()
	listOnce := sync.OnceValue(func() inventory { return listBackups(r.cfg.RestoreFrom, name) })
	_, err := r.sys.Subscribe(wire.RestoreInventory, func(request *nats.Msg) {
		own := listOnce()
		own.SetAside = findSetAside(r.inst.Dir)
		own.IsRestoring = r.inst.Dir.IsRestored()
		own.IsPrepared = own.IsRestoring && r.inst.Gate.Identity().ClusterID != ""
		own.Loading = r.restorer.loading.Load()
		if problem := r.restorer.problem.Load(); problem != nil {
			own.Problem = *problem
		}
		report := monitor.Report[inventory]{Data: own}
		report.Server.Name = name
		response, _ := json.Marshal(report) // It is a plain struct.
		_ = request.Respond(response)       // The other server asks again.
	})
	return err
}

// listBackups returns the inventory of a path, which may be empty.
func listBackups(path, server string) inventory {
	if path == "" {
		return inventory{}
	}
	found, err := backup.List(path)
	if err != nil {
		return inventory{Problem: "RestoreFrom: " + err.Error()}
	}
	found = backup.Shortlist(found)
	for i := range found {
		found[i].Server = server
	}
	return inventory{Backups: found}
}

// findSetAside returns the directory with the damaged copies, or "" if there is none or it is empty.
func findSetAside(d *datadir.Dir) string {
	aside := filepath.Join(d.Path, filestore.AsideDir)
	if entries, err := os.ReadDir(aside); errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return ""
	}
	return aside
}

// collectInventories adds the inventories of the receivers to a survey.
func (r *receiver) collectInventories(ctx context.Context, peers survey) {
	ctx = context.WithoutCancel(ctx) // A canceled start must not report a server as silent.
	reports := monitor.Collect[inventory](ctx, r.sys, wire.RestoreInventory, nil, len(peers.withRole(roleReceiver)))
	for _, report := range reports {
		for i := range peers {
			if peers[i].name == report.Server.Name {
				peers[i].inventory = &report.Data
			}
		}
	}
}

// advanceRestore takes the next step toward restoring the chosen backup. It returns true when this server can commit.
func (r *receiver) advanceRestore(ctx context.Context, peers survey, chosen backup.Summary) (isDone bool, _ error) {
	r.restorer.chosen = chosen
	if err := r.prepareRestore(); err != nil {
		return false, err
	}
	own := r.inst.NATS.Name()
	if chosen.Server != own {
		r.releaseTurn()
		return false, r.pause(ctx, fmt.Sprintf("server %s is restoring %s", chosen.Server, chosen.Dir))
	}
	if hasAnnounced := r.restorer.loading.Swap(&chosen) != nil; !hasAnnounced {
		return false, nil
	}
	if reason := judgeTurn(peers, own); reason != "" {
		return false, r.pause(ctx, reason)
	}
	isDone, err := r.loadBackup(ctx, peers, chosen)
	if errors.Is(err, failure.ErrRestore) {
		r.restorer.problem.Store(new(strings.TrimPrefix(err.Error(), restoreErrorPrefix)))
		return false, r.refuse(ctx, err)
	}
	if isDone {
		r.warnOfRestore(chosen)
	}
	return isDone, err
}

// prepareRestore gives up the former identity of the cluster, and helps to choose a new one.
func (r *receiver) prepareRestore() error {
	inst := r.inst
	if !inst.Dir.IsRestored() {
		id := inst.Gate.Identity()
		id.ClusterID = ""
		if err := inst.Dir.WriteIdentity(id); err != nil {
			return err
		}
		inst.Gate.SetClusterID("")
		if err := inst.Dir.MarkRestored(true); err != nil {
			return err
		}
	}
	if !r.restorer.servesIdentity {
		r.restorer.servesIdentity = true
		inst.Go(func(ctx context.Context) { peering.ServeIdentity(ctx, inst) })
	}
	return nil
}

func (r *receiver) loadBackup(ctx context.Context, peers survey, chosen backup.Summary) (isDone bool, _ error) {
	if r.restorer.copier == nil {
		stored, err := r.verifyBackup(ctx, chosen)
		if err != nil {
			return false, err
		}
		r.restorer.copier, err = r.newCopier(stored.Source())
		return false, err // The servers may have changed meanwhile.
	}
	isDone, err := r.restorer.copier.attempt(ctx, peers)
	if _, ok := errors.AsType[*copyError](err); ok {
		return false, restoreError(fmt.Errorf("%s has failed %w", chosen.Dir, err))
	}
	return isDone, err
}

// releaseTurn lets another server load its backup.
func (r *receiver) releaseTurn() {
	r.closeCopier()
	r.restorer.loading.Store(nil)
}

func (r *receiver) closeCopier() {
	if r.restorer.copier != nil {
		r.restorer.copier.close()
		r.restorer.copier = nil
	}
}

// verifyBackup reads the whole backup before anything is written.
func (w *waitLog) verifyBackup(ctx context.Context, chosen backup.Summary) (*backup.Stored, error) {
	w.log.Info("checking and restoring a backup", "backup", chosen.Dir)
	stored, err := backup.Open(chosen.Dir)
	if err == nil {
		err = stored.Verify(ctx, w.logProgress)
	}
	if ctx.Err() != nil {
		return nil, failure.NotReady(ctx, "the server is still checking the backup "+chosen.Dir)
	}
	if err != nil {
		return nil, restoreError(fmt.Errorf("%w: %s", err, chosen.AdviseOnDamage()))
	}
	if !stored.HasManifest() {
		w.log.Warn("the backup has no manifest, so a missing stream cannot be detected", "backup", chosen.Dir)
	}
	for _, s := range stored.Source().Streams {
		if s.IsEmptiedByRestart() {
			w.log.Warn("a stream of the backup is stored in memory, so its messages are lost as in any restart", "stream", s.Name, risk.Attr())
		}
	}
	return stored, nil
}

func (w *waitLog) warnOfRestore(b backup.Summary) {
	w.log.Warn("there was no data, so a backup was restored: whatever was written after it is lost",
		"backup", b.Dir, "age", time.Since(b.Began).Round(time.Second), "lineage", b.Lineage, risk.Attr())
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/setting"
	"github.com/catga/catga-go/internal/storage/backupstatus"
	"github.com/catga/catga-go/internal/wire"
)

const (
	defaultBackupInterval = 24 * time.Hour
	defaultKeptBackups    = 7
	// dirCheckInterval is how soon the findings follow a change of the directory between two backups.
	dirCheckInterval = 15 * time.Second
)

// BackupConfig configures [BackupEvery].
type BackupConfig struct {
	// Dir receives a subdirectory for each backup, such as shop-20270131T040000Z, and is itself accepted by
	// [Restore] and [embedded.Config.RestoreFrom]. It is required, and is created if necessary. Use a volume that all copies
	// of the service share, or collect the backups from every machine: any of them can take the next one. Leave the latest
	// backup in Dir, because its absence causes the finding backup_missing.
	Dir string
	// Every is the time between the starts of two backups, at least a second. Default: 24 hours.
	Every time.Duration
	// Keep is how many backups stay in Dir. A further one is removed after a successful backup, once it is Keep times
	// Every old. Default: 7.
	//
	// Backups of another lineage are never removed, and cause the finding backup_other_lineage. They mean that the service
	// has started on an empty disk, or that two services share Dir.
	Keep int
	// Conn is the connection that reads the streams. Set it if the node's user has only cluster.Permissions, which do
	// not allow a backup. Default: the node's connection.
	Conn *nats.Conn
	// Off ends the periodic backups of the cluster, and the other fields are then ignored. Without it, backups that no
	// node takes any more are reported as overdue.
	Off bool
}

// BackupEvery makes the nodes that call it take a [Backup] periodically, beginning when the first of them joins. They elect
// one node for that, and the schedule survives restarts. After a failure, another node tries within 5 minutes.
//
// A copy that [embedded.DialOrStart] has made a client of the servers in Cluster.Peers takes no backups, because a restore
// reads only the disks of the servers. Call BackupEvery on the servers too.
//
// A backup that is late by 10 minutes plus twice the duration of the last one causes the finding backup_overdue, and sets
// the metric catga_backup_overdue.
//
// The error wraps [embedded.ErrConfig]. Like [cluster.Lead], BackupEvery panics if it is called twice or after Join.
func BackupEvery(node *cluster.Node, cfg BackupConfig) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return wrapError("periodic backups", fmt.Errorf("%w: %w", embedded.ErrConfig, err))
	}
	if cfg.Every > 0 && peering.IsClientCopy(node.Conn()) {
		node.Config().Log.Info("this copy is a client, and leaves the periodic backups to the copies that run a server")
		return nil
	}
	p := periodicBackups{
		node: node, cluster: wire.Cluster(node.Cluster()), source: cmp.Or(cfg.Conn, node.Conn()),
		rotation: backup.Rotation{Dir: cfg.Dir, Prefix: node.Cluster() + "-", Keep: cfg.Keep, Every: cfg.Every},
	}
	cluster.Lead(node, wire.BackupLock, p.runTerm)
	return nil
}

// withDefaults validates the configuration, and creates the directory. Every is 0 in the result if backups are off.
func (cfg BackupConfig) withDefaults() (_ BackupConfig, err error) {
	if cfg.Off {
		return BackupConfig{}, nil
	}
	cfg.Dir = setting.Clean(cfg.Dir)
	cfg.Every = cmp.Or(cfg.Every, defaultBackupInterval)
	cfg.Keep = cmp.Or(cfg.Keep, defaultKeptBackups)
	if cfg.Dir == "" {
		err = errors.New("BackupConfig.Dir is empty: name a directory")
	}
	if strings.HasPrefix(cfg.Dir, "~") {
		err = fmt.Errorf("BackupConfig.Dir is %q, but only a shell expands ~: use the full path", cfg.Dir)
	}
	if cfg.Every < time.Second {
		err = errors.Join(err, fmt.Errorf("BackupConfig.Every is %v: use at least a second, such as 6*time.Hour", cfg.Every))
	}
	if cfg.Keep < 0 {
		err = errors.Join(err, fmt.Errorf("BackupConfig.Keep is %d: use a positive number", cfg.Keep))
	}
	if err != nil {
		return cfg, err
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return cfg, err
	}
	return cfg, os.MkdirAll(cfg.Dir, 0o700)
}

type periodicBackups struct {
	node     *cluster.Node
	cluster  wire.Cluster
	source   *nats.Conn
	rotation backup.Rotation
}

// runTerm takes backups until one fails. Returning lets another node try, whose disk may have space.
func (p periodicBackups) runTerm(ctx context.Context, _ cluster.Term) error {
	status, err := p.loadStatus(ctx)
	if err != nil {
		return fmt.Errorf("schedule the backups: %w", err)
	}
	if status.Every == 0 {
		<-ctx.Done()
		return nil
	}
	for err == nil {
		// The upper bound matters if the server's clock was once ahead.
		wait := min(status.NextAttempt().Sub(p.now()), status.Every)
		step := p.takeBackup
		if wait > dirCheckInterval {
			wait, step = dirCheckInterval, p.checkDir
		}
		if !natsio.Sleep(ctx, wait) {
			return nil
		}
		err = step(ctx, &status)
	}
	return err
}

// countForeign updates the backups of other lineages in status. It leaves them if the latest backup is on another machine.
func (p periodicBackups) countForeign(status *backupstatus.Status) {
	foreign, err := p.rotation.ListForeign(status.Dir)
	if err != nil {
		return
	}
	status.Foreign = len(foreign)
	status.ForeignDir = ""
	if len(foreign) > 0 {
		status.ForeignDir = foreign[len(foreign)-1]
	}
}

// checkDir records what has happened to the backups since the latest one was written. Only the node that wrote it can tell
// that it is missing, because the others may have directories of their own.
func (p periodicBackups) checkDir(ctx context.Context, status *backupstatus.Status) error {
	if status.Dir == "" {
		return nil
	}
	checked := *status
	if checked.Foreign > 0 {
		p.countForeign(&checked)
	}
	if _, err := backup.Open(checked.Dir); err == nil {
		checked.Missing = ""
	} else if checked.Node == p.node.ID() {
		checked.Missing = fmt.Sprintf("%.1000s", err)
	}
	if checked == *status {
		return nil
	}
	*status = checked
	return status.Store(ctx, p.node.Conn(), p.cluster)
}

func (p periodicBackups) now() time.Time { return clock.Of(p.node.Conn()).Now().UTC() }

// loadStatus returns the stored status, after it has applied this node's interval.
func (p periodicBackups) loadStatus(ctx context.Context) (backupstatus.Status, error) {
	status, err := backupstatus.Read(ctx, p.node.Conn(), p.cluster)
	if err != nil || status.Every == p.rotation.Every {
		return status, err
	}
	if status.Every == 0 {
		status = backupstatus.Status{Since: p.now(), Revision: status.Revision}
	}
	status.Every = p.rotation.Every
	err = status.Store(ctx, p.node.Conn(), p.cluster)
	return status, err
}

func (p periodicBackups) takeBackup(ctx context.Context, status *backupstatus.Status) error {
	began := p.now()
	dir, err := p.rotation.Add(ctx, p.source, began)
	if err != nil {
		err = explainBackupError(err)
		status.Attempted = p.now()
		status.Error = fmt.Sprintf("On %s, %.1000s", p.node.ID(), err)
		return errors.Join(err, status.Store(ctx, p.node.Conn(), p.cluster))
	}
	*status = backupstatus.Status{
		Every: status.Every, Since: status.Since, Revision: status.Revision,
		Began: began, Took: p.now().Sub(began), Node: p.node.ID(), Dir: dir,
	}
	log := p.node.Config().Log.With("cluster", p.node.Cluster(), "node", p.node.ID())
	log.Info("wrote a backup", "dir", dir, "took", status.Took)
	if err := p.rotation.Prune(dir, p.now()); err != nil {
		log.Warn("cannot remove old backups", "err", err)
	}
	p.countForeign(status)
	if status.Foreign > 0 {
		log.Warn("there are backups of another lineage, so the service has probably started on an empty disk: "+
			"restore the newest, or move them away", "newest", status.ForeignDir, "backups", status.Foreign, risk.Attr())
	}
	// Ending the term would make the next leader repeat the backup immediately, for as long as NATS is full.
	err = status.Store(ctx, p.node.Conn(), p.cluster)
	if natsio.IsFull(err) {
		log.Warn("cannot record the backup, so it will be reported as overdue", "err", err)
		return nil
	}
	return err
}

// Package staging fills a directory before its usual start, with the data of a standalone server or of a backup.
//
// The servers of a cluster first run staged: closed to clients, because a node would recreate the streams that are still
// missing. One of them loads the data, from its standalone store (grow.go) or from a backup (restore.go), and commits when all
// replicas are complete and synced. All then start as usual.
package staging

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/integrity"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natsio"
)

// pollInterval is the delay between two surveys of the servers.
const pollInterval = 200 * time.Millisecond

// Config describes the server that is filled.
type Config struct {
	Dir         *datadir.Dir  // locked by the caller
	Spec        instance.Spec // as configured, so the name can be empty
	RestoreFrom string        // the path of the backups, or ""
}

// stagedMarker returns the marker of a directory that is being filled.
func (c Config) stagedMarker() datadir.Marker {
	return datadir.Marker{Mode: datadir.ModeGrowing, Cluster: c.Spec.Options.Cluster.Name, Server: c.Spec.Options.ServerName}
}

// staged is a server's part in a cluster that is being filled.
type staged struct {
	inst *instance.Instance
	sys  *nats.Conn // to the system account
	*waitLog
}

// joinStaging starts a server in dir. It does not wait for JetStream, which an interrupted copy can leave unhealthy, and does
// not check the store, because such a copy is repeated.
func joinStaging(ctx context.Context, cfg Config, dir *datadir.Dir, r role) (*staged, error) {
	spec := cfg.Spec.Named(dir.Marker.Server).Closed(string(r))
	inst, err := integrity.NewStore(dir, spec, "").Launch(ctx, spec)
	if err != nil {
		return nil, err
	}
	g := &staged{inst: inst, waitLog: newWaitLog(cfg, spec.Loud)}
	if g.sys, err = inst.ConnectSystem(ctx); err == nil {
		err = peering.SubscribeToSyncs(ctx, inst, g.sys, func() { g.log.Info("syncing the replicas to disk") })
	}
	if err != nil {
		return nil, errors.Join(instance.ExplainConnectError(ctx, err), g.close())
	}
	return g, nil
}

func (g *staged) close() error {
	g.sys.Close()
	return g.inst.Stop()
}

// refuse returns err once the other servers have had the time to find it too.
func (g *staged) refuse(ctx context.Context, err error) error {
	natsio.Sleep(ctx, failure.RefusalDelay)
	return err
}

// pause waits for one poll interval.
func (g *staged) pause(ctx context.Context, reason string) error {
	if err := g.inst.Err(); err != nil {
		return err
	}
	return g.waiter.Pause(ctx, pollInterval, func() string { return reason + peering.Diagnose(ctx, g.inst) })
}

// waitLog reports the progress of a server that is not filled yet.
type waitLog struct {
	log    *slog.Logger
	waiter *failure.Waiter
	step   string // of the latest progress report
}

func newWaitLog(cfg Config, log *slog.Logger) *waitLog {
	message := failure.ErrNotReady.Error()
	if cfg.RestoreFrom == "" {
		message = "the cluster is still growing"
	}
	return &waitLog{log: log, waiter: failure.NewWaiter(log, message)}
}

// CheckPeers returns why a server that is starting as usual must wait for staged ones, or "". startedEmpty says that its
// directory had no streams.
func CheckPeers(ctx context.Context, i *instance.Instance, startedEmpty bool) (reason string, _ error) {
	sys, err := i.ConnectSystem(ctx)
	if err != nil {
		return err.Error(), nil
	}
	defer sys.Close()
	reason, err = judgeAsMember(surveyPeers(ctx, i, sys), startedEmpty)
	if err != nil {
		// The cluster may have formed. Without the marker, a restart while the source is down would serve it empty.
		err = errors.Join(err, i.Dir.WriteMarker(i.Dir.Marker.WithMode(datadir.ModeGrowing)))
	}
	return reason, err
}

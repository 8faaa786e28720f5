package staging

import (
	"context"
	"errors"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/risk"
)

// receiver is a staged server without data of its own.
type receiver struct {
	*staged
	cfg      Config
	restorer restorer
}

// Receive takes part in a growth or a restore as a server without data. It returns once the cluster has its data, or is
// known to have none.
func Receive(ctx context.Context, cfg Config) (err error) {
	if err := cfg.Dir.Claim(cfg.stagedMarker()); err != nil {
		return err
	}
	g, err := joinStaging(ctx, cfg, cfg.Dir, roleReceiver)
	if err != nil {
		return err
	}
	r := &receiver{staged: g, cfg: cfg}
	defer func() {
		r.closeCopier() // It keeps its turn, so that no other server overwrites what it has committed.
		err = errors.Join(err, g.close())
	}()
	if err := r.subscribeToInventories(); err != nil {
		return instance.ExplainConnectError(ctx, err)
	}
	for isDone := false; !isDone; {
		if isDone, err = r.advance(ctx); err != nil {
			return err
		}
	}
	return g.inst.Dir.WriteMarker(g.inst.Dir.Marker.WithMode(datadir.ModeCluster))
}

// advance surveys the servers, and takes the next step.
func (r *receiver) advance(ctx context.Context) (isDone bool, _ error) {
	peers := r.survey(ctx)
	v, err := judgeAsReceiver(peers, r.inst.Spec.Servers, r.inst.Dir.IsRestored())
	if v.action == actionListBackups {
		r.collectInventories(ctx, peers)
		v, err = planRestore(peers)
	}
	if err != nil {
		return false, r.refuse(ctx, err)
	}
	switch v.action {
	case actionJoin:
		r.logArrival()
		return true, nil
	case actionStartEmpty:
		r.warnOfEmptyStart(r.cfg)
		return true, r.inst.Dir.MarkRestored(false)
	case actionRestore:
		return r.advanceRestore(ctx, peers, v.backup)
	case actionAwaitSource:
		if err := r.inst.Dir.MarkRestored(false); err != nil {
			return false, err
		}
	default:
	}
	return false, r.pause(ctx, v.reason)
}

func (r *receiver) logArrival() {
	if chosen := r.restorer.chosen; chosen.Dir != "" && r.inst.Dir.IsRestored() {
		r.warnOfRestore(chosen)
	}
	r.log.Info("the cluster has its data")
}

func (w *waitLog) warnOfEmptyStart(cfg Config) {
	if cfg.RestoreFrom == "" {
		w.log.Warn("Cluster.Grow is set, but no server has data, so the cluster starts empty: check Dir if you expected data")
		return
	}
	w.log.Warn("there is no data and no backup to restore, so the server starts empty: check Dir and RestoreFrom if you expected data",
		"dir", cfg.Dir.Path, "restore_from", cfg.RestoreFrom, risk.Attr())
}

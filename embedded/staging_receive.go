package embedded

import (
	"context"
	"errors"

	"github.com/catga/catga-go/internal/risk"
)

// receiver is a staged server without data of its own.
type receiver struct {
	*staging
	restorer restorer
}

// receiveData returns once the cluster has its data, or is known to have none.
func receiveData(ctx context.Context, set settings) (err error) {
	g, err := joinStaging(ctx, set.forRole(roleReceiver))
	if err != nil {
		return err
	}
	r := &receiver{staging: g}
	defer func() {
		r.closeCopier() // It keeps its turn, so that no other server overwrites what it has committed.
		err = errors.Join(err, g.close())
	}()
	if err := r.subscribeToInventories(); err != nil {
		return explainConnectError(ctx, err)
	}
	for isDone := false; !isDone; {
		if isDone, err = r.advance(ctx); err != nil {
			return err
		}
	}
	return g.inst.dir.writeMarker(g.inst.dir.marker.withMode(modeCluster))
}

// advance surveys the servers, and takes the next step.
func (r *receiver) advance(ctx context.Context) (isDone bool, _ error) {
	peers := r.inst.surveyPeers(ctx, r.sys)
	v, err := judgeAsReceiver(peers, r.inst.set.Cluster.Servers, r.inst.dir.isRestored())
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
		r.warnOfEmptyStart(r.inst.set)
		return true, r.inst.dir.markRestored(false)
	case actionRestore:
		return r.advanceRestore(ctx, peers, v.backup)
	case actionAwaitSource:
		if err := r.inst.dir.markRestored(false); err != nil {
			return false, err
		}
	default:
	}
	return false, r.pause(ctx, v.reason)
}

func (r *receiver) logArrival() {
	if chosen := r.restorer.chosen; chosen.Dir != "" && r.inst.dir.isRestored() {
		r.warnOfRestore(chosen)
	}
	r.log.Info("the cluster has its data")
}

func (w *waitLog) warnOfEmptyStart(set settings) {
	if set.RestoreFrom == "" {
		w.log.Warn("Cluster.Grow is set, but no server has data, so the cluster starts empty: check Dir if you expected data")
		return
	}
	w.log.Warn("there is no data and no backup to restore, so the server starts empty: check Dir and RestoreFrom if you expected data",
		"dir", set.Dir, "restore_from", set.RestoreFrom, risk.Attr())
}

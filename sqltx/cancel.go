package sqltx

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// cancelProbe is the body of a lookup that asks whether a member can relay cancellations. Earlier releases fail to
	// decode it.
	cancelProbe        = `{"supports":"cancel"}`
	cancelProbeTimeout = time.Second
	// cancelProbeBackoff keeps a member that hangs from delaying every transaction.
	cancelProbeBackoff = 10 * time.Second
)

// CancelJob cancels a job as part of tx, which is any transaction that [DB.SendTx] accepts. If tx commits, the relay does
// what [jobs.Cancel] does, typically within 50 ms. Until then, the job can still run or finish. Neither CancelJob nor the
// commit needs NATS to be available. Roll back tx if CancelJob returns an error.
//
// CancelJob cannot report that the job is unknown or has ended; in those cases it has no effect.
//
// The calls of [DB.StartJob] and CancelJob for one ID take effect in order, within a transaction and across transactions
// that do not overlap. To replace a job, cancel it and then start its ID with [jobs.ReplaceFailed] or [jobs.Reusable]. Use
// StartJob for that, because [jobs.Start] can overtake the cancellation.
//
// CancelJob returns an error if no member has called [DB.EnableJobs] for the database, or if such a member runs a
// release without CancelJob.
func (db *DB) CancelJob(ctx context.Context, tx any, id string) error {
	err := db.insertJobRows(ctx, tx, func() ([]cluster.Packed, error) {
		if id == "" {
			return nil, outcome.Invalid(errors.New("the ID is empty"))
		}
		row := cluster.Packed{Subject: db.cancelSubject(), Data: packedjob.PackCancel(id)}
		return []cluster.Packed{row}, db.checkRelaysCanCancel(ctx)
	})
	if err != nil {
		return fmt.Errorf("sqltx: cancel job: %w", err)
	}
	return nil
}

func (db *DB) cancelSubject() string { return wire.Cluster(db.node.Cluster()).CancelJobSubject() }

func (db *DB) needsCancelProbe(m cluster.Member) bool {
	if _, ok := db.canCancel.Load(m.Incarnation); ok || !m.Handles(db.lookupKind) || m.ID == db.node.ID() {
		return false
	}
	stored, _ := db.probeTimeouts.Load(m.Incarnation)
	timedOut, ok := stored.(time.Time)
	return !ok || time.Since(timedOut) > cancelProbeBackoff
}

// checkRelaysCanCancel returns an error if a member that can become the relay would let later starts overtake a
// cancellation. A member that cannot be reached passes, so that transactions commit during an outage.
func (db *DB) checkRelaysCanCancel(ctx context.Context) error {
	var unchecked []cluster.Member
	for _, m := range db.node.View().Members {
		if db.needsCancelProbe(m) {
			unchecked = append(unchecked, m)
		}
	}
	if len(unchecked) == 0 || !db.node.Conn().IsConnected() {
		return nil
	}
	probing, cancel := context.WithTimeout(ctx, cancelProbeTimeout)
	defer cancel()
	return flight.ForEach(len(unchecked), len(unchecked), func(i int) error {
		m := unchecked[i]
		_, err := db.node.CallRaw(probing, cluster.To(m.ID), cluster.Raw{Name: db.lookupKind, Data: []byte(cancelProbe)})
		switch {
		case err == nil:
			db.canCancel.Store(m.Incarnation, true)
		case strings.Contains(err.Error(), undecodableLookup):
			return fmt.Errorf("node %s runs an earlier release of Catga, which cannot relay a cancellation: "+
				"upgrade it, or call jobs.Cancel after the commit", m.ID)
		case probing.Err() != nil && ctx.Err() == nil:
			db.probeTimeouts.Store(m.Incarnation, time.Now())
		}
		return nil
	})
}

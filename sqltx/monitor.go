package sqltx

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/risk"
)

const (
	monitorInterval = 3 * time.Second
	stalledChecks   = 3 // consecutive checks without progress that trigger a warning
)

// startMonitor starts monitoring an outbox that Send has written to, unless that is already happening. The monitor and
// the announcements run until the node is closed.
//
// The relay cannot report an outbox that it does not read, such as the second of two databases that were given the same
// name, or one whose name only observers use. Only the sender knows that those messages exist.
func (db *DB) startMonitor(table outboxTable) {
	if _, started := db.monitored.LoadOrStore(table, true); started {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-db.node.Done()
		cancel()
	}()
	db.announcing.Do(func() { go db.announceRows(ctx) })
	go db.monitorOutbox(ctx, table)
}

// monitorOutbox warns while the oldest message of an outbox stays the same.
func (db *DB) monitorOutbox(ctx context.Context, table outboxTable) {
	_, _ = db.locateOutbox(ctx) // Send cannot do this while the pool is exhausted.
	query := table.qualify("SELECT id FROM catga_outbox WHERE subject NOT LIKE '" + unsendablePrefix + "%' ORDER BY id LIMIT 1")
	var previous int64
	for checks, pause := 0, monitorInterval; ; {
		if !natsio.Sleep(ctx, pause) {
			return
		}
		pause = monitorInterval
		oldest, err := db.queryNumber(ctx, query)
		stalled := oldest != 0
		if err != nil { // A program that only sends may lack the SELECT privilege.
			if stalled = db.relayIsMissing(ctx); !stalled {
				pause = warnInterval
			}
		}
		if !stalled || oldest != previous {
			checks = 0
		}
		if previous = oldest; stalled {
			checks++
		}
		if checks >= stalledChecks && ctx.Err() == nil {
			db.log.Warn("committed messages are not leaving catga_outbox; check that a member of the cluster calls "+
				"sqltx.New with this name for this database and schema, that no other database has the name, "+
				"and the log of the relaying node", "table", table.qualify("catga_outbox"), risk.Attr())
			pause = warnInterval
		}
	}
}

// relayIsMissing reports whether it is certain that no node has been elected as the relay for this name.
func (db *DB) relayIsMissing(ctx context.Context) bool {
	holder, err := db.node.Holder(ctx, db.election)
	return err == nil && holder.Node == ""
}

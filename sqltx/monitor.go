package sqltx

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/inspect/vitals"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/risk"
)

const stalledChecks = 3 // consecutive checks without progress that trigger a warning

// monitor watches one outbox for the node's log, the findings and the metrics. It is independent of the relay, which can
// hang, and which moves to another node when it fails.
type monitor struct {
	db    *DB
	table outboxTable
	// hasSent is set once Send has written to the table. The relay cannot report an outbox that it does not read, such
	// as the second of two databases that were given the same name, or one whose name only observers use. Only the
	// sender knows that those messages exist.
	hasSent atomic.Bool

	mu      sync.Mutex
	backlog backlog
}

// startMonitor starts monitoring an outbox, unless that is already happening. The monitor and the announcements run
// until the node is closed.
func (db *DB) startMonitor(table outboxTable) *monitor {
	if m, started := db.monitored.Load(table); started {
		return m.(*monitor)
	}
	m := &monitor{db: db, table: table, backlog: backlog{lastRead: time.Now()}}
	if other, started := db.monitored.LoadOrStore(table, m); started {
		return other.(*monitor)
	}
	core.Of(db.node).Outboxes.Add(m.report)

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-db.node.Done()
		cancel()
	}()
	db.announcing.Do(func() { go db.announceRows(ctx) })
	go m.run(ctx)
	return m
}

// run reads the outbox periodically, and warns a sender while the oldest message stays the same.
func (m *monitor) run(ctx context.Context) {
	db := m.db
	_, _ = db.locateOutbox(ctx) // Send cannot do this while the pool is exhausted.

	var previous int64
	var quietUntil time.Time
	checks := 0
	for natsio.Sleep(ctx, vitals.OutboxInterval) {
		isQuiet := time.Now().Before(quietUntil)
		if isObserver := db.node.Self().State == ""; isObserver && isQuiet { // Only members report their readings.
			continue
		}
		db.claims.refreshIfDue(ctx)
		oldest, err := m.readBacklog(ctx)
		db.lastFailure.Record(err, time.Now())
		if isQuiet || !m.hasSent.Load() {
			continue
		}

		stalled := oldest != 0
		if err != nil { // A program that only sends may lack the SELECT privilege.
			stalled = db.relayIsMissing(ctx)
			if !stalled {
				quietUntil = time.Now().Add(warnInterval)
			}
		}
		if !stalled || oldest != previous {
			checks = 0
		}
		previous = oldest
		if stalled {
			checks++
		}

		if checks >= stalledChecks && ctx.Err() == nil {
			db.log.Warn("committed messages are not leaving catga_outbox; check that a member of the cluster calls "+
				"sqltx.New with this name for this database and schema, that no other database has the name, "+
				"and the log of the relaying node", "table", m.table.qualify("catga_outbox"), risk.Attr())
			quietUntil = time.Now().Add(warnInterval)
		}
	}
}

// readBacklog records a reading, and returns the ID of the oldest row, or 0 if there is none. It avoids min and max,
// for which MySQL would scan the table.
func (m *monitor) readBacklog(ctx context.Context) (oldest int64, err error) {
	query := m.table.qualify("SELECT id FROM catga_outbox WHERE subject NOT LIKE '" + unsendablePrefix + "%' ORDER BY id")
	oldest, err = m.db.queryNumber(ctx, query+" LIMIT 1")
	var newest int64
	if err == nil && oldest != 0 {
		newest, err = m.db.queryNumber(ctx, query+" DESC LIMIT 1")
	}
	if err != nil {
		return 0, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.backlog.recordReading(oldest, newest, time.Now())
	return oldest, nil
}

func (m *monitor) report(now time.Time) (vitals.OutboxReport, bool) {
	m.mu.Lock()
	r := m.backlog.report(now)
	m.mu.Unlock()

	r.Database = m.db.name
	r.LastError = m.db.lastFailure.Describe(now)
	return r, true
}

// relayIsMissing reports whether it is certain that no node has been elected as the relay for this name.
func (db *DB) relayIsMissing(ctx context.Context) bool {
	holder, err := db.node.Holder(ctx, db.election)
	return err == nil && holder.Node == ""
}

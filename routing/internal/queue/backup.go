package queue

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/routing/internal/store"
)

// longAfter is how long a handler may run before its message is backed up.
//
// A stream can only be purged up to its oldest unacknowledged message, so one slow handler would let it fill up. After
// longAfter, or sooner if many messages were handled in the meantime, the node therefore stores a backup in LATER and
// acknowledges the original. The backup is due after longAfter and is replaced three times per period. It is delivered
// only if the node dies and stops replacing it.
var longAfter = time.Minute

// backupState tracks the backup of a message.
type backupState struct {
	sync.Mutex      // held while a backup is being stored
	enabled    bool // whether the handler is running or waiting for a slot
	stored     bool
}

var errBackupDisabled = errors.New("the handler is not running")

// storeBackup stores or replaces the backup of an in-flight message.
func (q *Queue) storeBackup(ctx context.Context, m *message) error {
	m.backup.Lock()
	defer m.backup.Unlock()
	if !m.backup.enabled {
		return errBackupDisabled
	}
	err := q.PutLater(ctx, m.Entry, longAfter, "", store.HeaderDeliveries, strconv.Itoa(m.Deliveries))
	switch {
	case err != nil:
		q.Log.Warn("cannot back up the message of a long-running handler; its stream cannot be purged meanwhile",
			"kind", m.Kind, "id", m.ID, "err", err)
	case !m.backup.stored:
		q.Log.Info("handler is running for a long time", "kind", m.Kind, "id", m.ID)
		m.backup.stored = true
	}
	return err
}

// enableBackup allows backups of m from now on.
func (m *message) enableBackup() {
	m.backup.Lock()
	defer m.backup.Unlock()
	m.backup.enabled = true
}

// disableBackup prevents further backups of m and reports whether one is stored.
func (m *message) disableBackup() bool {
	m.backup.Lock()
	defer m.backup.Unlock()
	m.backup.enabled = false
	return m.backup.stored
}

// backUpLongRunning backs up and then acknowledges the messages that have run for long or that block the purge of many
// others. Under a ClusterLimit it does nothing, because the ack would let another message start.
func (p *puller) backUpLongRunning() {
	if p.clusterLimited {
		return
	}
	for _, h := range p.inFlight {
		blocksPurge := !h.settled && p.ackedWeight-h.weightAtStart > purgeThreshold/2
		if h.ticksUntilBackup--; h.ticksUntilBackup > 0 && !blocksPurge || !h.running || p.q.ctx.Err() != nil {
			continue
		}
		h.ticksUntilBackup, h.weightAtStart = int(longAfter/tickInterval/3), p.ackedWeight
		p.startJob(func(ctx context.Context) error { return p.q.storeBackup(ctx, h.message) }, func(err error) {
			if err == nil && h.running && !h.settled {
				h.verdict = ack
				p.sendAck(h)
			}
		})
	}
}

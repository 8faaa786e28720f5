package queue

import (
	"cmp"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A job looks at its record before it runs. In a backlog, the puller reads the records of a whole pull with one request,
// while their messages wait in the run queue. A job that gets no record this way reads it itself.

const (
	// minRecordsPerRead is the least number of records for which one request is cheaper than one for each.
	minRecordsPerRead = 4
	// gatherTime is how long a read waits for the rest of a pull, unless it has enoughRecords.
	gatherTime, enoughRecords = 2 * time.Millisecond, 128
	// maxRecordAge is how long the record of a prefetched job counts as recent. Cancel drops a message that waits on a node,
	// and this bounds how late the job can still start if that fails.
	maxRecordAge = 100 * time.Millisecond
)

// recordReader decides which records to read together, and when. One read is in flight at a time, and each message that
// it accepts leaves it through takeGroup. Callers pass the time.
type recordReader struct {
	unread      []*message
	reading     bool
	gatherUntil time.Time // zero unless a read waits for more messages
	offUntil    time.Time // after a failure
}

// wants reports whether m is the first message of a job, and has company to share a read with.
func (r *recordReader) wants(m *message, now time.Time) bool {
	isFirst := m.Header.Get(wire.HeaderJob) != "" && m.Header.Get(wire.HeaderJobWait) == "" && m.Failures == 0
	hasCompany := m.Behind > 0 || len(r.unread) > 0
	return isFirst && hasCompany && !now.Before(r.offUntil)
}

func (r *recordReader) add(m *message) { r.unread = append(r.unread, m) }

// readAgain puts messages whose records have become stale ahead of the others.
func (r *recordReader) readAgain(stale []*message) {
	if len(stale) > 0 {
		r.unread = append(stale, r.unread...)
	}
}

// takeGroup returns the messages that should wait no longer, and whether to read their records. In that case, the caller
// must call endRead. expectsMore says that more messages are about to arrive.
func (r *recordReader) takeGroup(expectsMore bool, now time.Time) (group []*message, mustRead bool) {
	if r.reading || len(r.unread) == 0 {
		return nil, false
	}
	if expectsMore && len(r.unread) < enoughRecords && !isDue(r.gatherUntil, now) {
		r.gatherUntil = cmp.Or(r.gatherUntil, now.Add(gatherTime))
		return nil, false
	}

	r.gatherUntil = time.Time{}
	r.reading = len(r.unread) >= minRecordsPerRead && !now.Before(r.offUntil)
	group = r.unread
	if r.reading {
		group = group[:min(len(group), read.MaxLastEach)]
	}
	r.unread = append([]*message(nil), r.unread[len(group):]...)
	return group, r.reading
}

// endRead records the result of a read.
func (r *recordReader) endRead(err error, now time.Time) {
	r.reading = false
	if err != nil && !errors.Is(err, read.ErrLagging) {
		r.offUntil = now.Add(flight.VerdictLifetime)
	}
}

// hasStaleRecord reports whether m has waited for a slot so long that its record has to be read again. The caller must
// hold the lock of the run queue.
func (m *message) hasStaleRecord() bool {
	return m.isPrefetched && m.record != nil && time.Since(m.recordRead) > maxRecordAge
}

// discardStaleRecords returns the messages whose records must be read again, if only a stale record keeps the next message
// from starting. It also wakes a worker after a pause.
func (q *runQueue) discardStaleRecords() (stale []*message) {
	q.mu.Lock()
	defer q.unlockAndWake()

	if len(q.waiting) == 0 || !q.waiting[0].hasStaleRecord() || q.freeSlots() <= 0 || q.isHeld() {
		return nil
	}
	for _, m := range q.waiting {
		if m.hasStaleRecord() {
			m.record = nil
			m.awaitsRecord = true
			stale = append(stale, m)
		}
	}
	return stale
}

// attachRecords lets messages start, with those of their records that were found.
func (q *runQueue) attachRecords(group []*message, records []read.Message) {
	q.mu.Lock()
	defer q.unlockAndWake()

	now := time.Now()
	for i, m := range group {
		m.awaitsRecord = false
		m.readySince = cmp.Or(m.readySince, now)
		if i < len(records) && records[i].Seq != 0 {
			m.record = new(records[i]) // A long job must not keep the records of its whole pull in memory.
			m.recordRead = now
		}
	}
}

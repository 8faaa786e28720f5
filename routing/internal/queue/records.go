package queue

import (
	"context"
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

// recordReader is the event loop's state for the reads of records. One read is in flight at a time.
type recordReader struct {
	unread   []*message
	reading  bool
	gathered <-chan time.Time // fires after gatherTime; nil unless a read waits for more messages
	offUntil time.Time        // after a failure
}

// wantsRecord reports whether m is the first message of a job, and has company to share a read with.
func (p *puller) wantsRecord(m *message) bool {
	isFirst := m.Header.Get(wire.HeaderJob) != "" && m.Header.Get(wire.HeaderJobWait) == "" && m.Failures == 0
	return isFirst && (m.Behind > 0 || len(p.records.unread) > 0) && p.isUnlimited() && !time.Now().Before(p.records.offUntil)
}

// hasStaleRecord reports whether m has waited for a slot so long that its record has to be read again. The caller must
// hold the lock of the run queue.
func (m *message) hasStaleRecord() bool {
	return m.isPrefetched && m.record != nil && time.Since(m.recordRead) > maxRecordAge
}

// readRecordsIfDue starts the next read, unless more messages are about to arrive.
func (p *puller) readRecordsIfDue() {
	r := &p.records
	switch {
	case r.reading || len(r.unread) == 0:
	case p.window.outstanding == 0, p.prefetch.backlog == 0, len(r.unread) >= enoughRecords:
		p.readRecords()
	case r.gathered == nil:
		r.gathered = time.After(gatherTime)
	}
}

// discardStaleRecords schedules another read if only a stale record keeps the next message from starting.
func (p *puller) discardStaleRecords(q *runQueue) {
	if len(q.waiting) == 0 || !q.waiting[0].hasStaleRecord() || p.freeSlots() <= 0 || p.resumed() != nil {
		return
	}
	var stale []*message
	for _, m := range q.waiting {
		if m.hasStaleRecord() {
			m.record = nil
			m.awaitsRecord = true
			stale = append(stale, m)
		}
	}
	p.records.unread = append(stale, p.records.unread...)
}

// readRecords reads the next records in the background.
func (p *puller) readRecords() {
	r := &p.records
	r.gathered = nil
	if len(r.unread) < minRecordsPerRead || time.Now().Before(r.offUntil) {
		p.attachRecords(r.unread, nil)
		r.unread = nil
		return
	}
	group := r.unread[:min(len(r.unread), read.MaxLastEach)]
	r.unread = append([]*message(nil), r.unread[len(group):]...)
	r.reading = true
	p.runInBackground(func(context.Context) error {
		ids := make([]string, len(group))
		for i, m := range group {
			ids[i] = m.ID
		}
		records, err := p.q.Jobs.ReadRecords(p.leaveCtx, ids)
		p.attachRecords(group, records)
		return err
	}, func(err error) {
		r.reading = false
		if err != nil && !errors.Is(err, read.ErrLagging) {
			r.offUntil = time.Now().Add(flight.VerdictLifetime)
		}
	})
}

// attachRecords lets messages start, with those of their records that were found.
func (p *puller) attachRecords(group []*message, records []read.Message) {
	p.updateRunQueue(func(*runQueue) {
		now := time.Now()
		for i, m := range group {
			m.awaitsRecord = false
			if m.readySince.IsZero() {
				m.readySince = now
			}
			if i < len(records) && records[i].Seq != 0 {
				m.record = new(records[i]) // A long job must not keep the records of its whole pull in memory.
				m.recordRead = now
			}
		}
	})
}

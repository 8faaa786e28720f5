package queue

import (
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/routing/internal/delivery"
)

// runQueue holds a puller's messages in FIFO order until they can start, and counts its slots. A waiting message has no
// goroutine, and a further worker starts only when the others are busy. Short handlers therefore share a few warm stacks,
// which is much cheaper than growing one for each message.
type runQueue struct {
	mu      sync.Mutex
	waiting []*message
	started int // messages that have left waiting for a worker, and are not finished
	yielded int // those of them that have yielded their slots
	speed   speedometer

	idle   []chan bool // one for each parked worker; false makes it exit
	waking bool        // whether a worker is on its way to the queue
	closed bool
}

// freeSlots returns how many more messages can start. A message that has yielded its slot beyond maxYields still takes
// one, which bounds the messages on this node. The caller must hold the lock of the run queue.
func (p *puller) freeSlots() int {
	return p.slots + p.quotas - p.runs.started + min(p.runs.yielded, p.maxYields)
}

// busySlots returns how many messages on this node take a slot, wait for one, or are being returned. Those within the
// quota of their kind do not count.
func (p *puller) busySlots() int {
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	return p.running - p.overflow.active - min(p.runs.yielded, p.maxYields)
}

// enqueue adds a message that has arrived to the run queue.
func (p *puller) enqueue(m *message) {
	// A suspect must not wait for the records of other jobs, or it would be exposed to the crash of another suspect.
	goesFirst := delivery.IsSuspect(m.crashes()) && !p.exclusive
	m.awaitsRecord = !goesFirst && p.wantsRecord(m)
	if m.awaitsRecord {
		p.records.unread = append(p.records.unread, m)
	} else {
		m.readySince = time.Now()
	}
	if m.wait == nil && (m.isPrefetched || m.awaitsRecord) {
		m.wait = &slotWait{ctx: p.leaveCtx, cancel: func() {}} // No goroutine waits, so a drop has nothing to cancel.
	}
	p.updateRunQueue(func(q *runQueue) {
		if goesFirst {
			q.waiting = slices.Insert(q.waiting, 0, m)
		} else {
			q.waiting = append(q.waiting, m)
		}
	})
}

// updateRunQueue calls change under the lock of the run queue, and then wakes a worker if a message can start.
func (p *puller) updateRunQueue(change func(*runQueue)) {
	p.runs.mu.Lock()
	defer p.runs.mu.Unlock()
	change(&p.runs)
	p.wakeWorker()
}

// wakeWorker sends a worker to the run queue if one is needed. The caller must hold the lock.
func (p *puller) wakeWorker() {
	q := &p.runs
	if q.waking || !p.canStartNext() {
		return
	}
	q.waking = true
	if len(q.idle) == 0 {
		go p.runWorker()
		return
	}
	last := len(q.idle) - 1
	q.idle[last] <- true // The channel has a buffer for this.
	q.idle = q.idle[:last]
}

// canStartNext reports whether the first waiting message can start. The caller must hold the lock of the run queue.
func (p *puller) canStartNext() bool {
	if p.runs.closed || len(p.runs.waiting) == 0 || p.freeSlots() <= 0 {
		return false
	}
	m := p.runs.waiting[0]
	if m.isPrefetched && (p.resumed() != nil || p.leaveCtx.Err() != nil) {
		return false
	}
	if m.hasStaleRecord() {
		p.signalSlotsChanged() // The event loop reads it again.
		return false
	}
	return !m.awaitsRecord
}

// runWorker processes messages until the puller closes or releases it.
func (p *puller) runWorker() {
	wake := make(chan bool, 1)
	for open := true; open; open = <-wake {
		for m := p.takeNext(wake, true); m != nil; m = p.takeNext(wake, false) {
			p.process(m)
		}
	}
}

// takeNext returns the next message for a worker. If none can start, it returns nil and the worker has to wait for wake.
func (p *puller) takeNext(wake chan bool, wasWoken bool) *message {
	q := &p.runs
	q.mu.Lock()
	defer q.mu.Unlock()
	if wasWoken {
		q.waking = false
	}
	switch {
	case q.closed:
		close(wake)
		return nil
	case !p.canStartNext():
		q.idle = append(q.idle, wake)
		return nil
	}
	m := q.waiting[0]
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
	m.started = time.Now()
	if m.started.Sub(m.recordRead) > maxRecordAge { // It has waited behind prefetched messages, for example during a pause.
		m.record = nil
	}
	q.started++
	q.speed.beginRun(m.started)
	p.wakeWorker()
	return m
}

// removeWaiting takes the messages that match out of the run queue.
func (p *puller) removeWaiting(matches func(*message) bool) (removed []*message) {
	p.updateRunQueue(func(q *runQueue) {
		q.waiting = slices.DeleteFunc(q.waiting, func(m *message) bool {
			if !matches(m) {
				return false
			}
			removed = append(removed, m)
			return true
		})
	})
	return removed
}

// releaseIdleWorkers lets half of the parked workers exit, so that a burst leaves no goroutines behind. The most recently
// used ones stay.
func (q *runQueue) releaseIdleWorkers() {
	q.mu.Lock()
	defer q.mu.Unlock()
	surplus := len(q.idle) / 2
	for _, wake := range q.idle[:surplus] {
		close(wake)
	}
	q.idle = slices.Delete(q.idle, 0, surplus)
}

// close lets the workers exit once their messages are finished.
func (q *runQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for _, wake := range q.idle {
		close(wake)
	}
}

// hasSpareWorkers reports whether releaseIdleWorkers would stop any.
func (q *runQueue) hasSpareWorkers() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.idle) > 1
}

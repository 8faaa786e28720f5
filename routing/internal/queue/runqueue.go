package queue

import (
	"slices"
	"sync"
	"time"
)

// runQueue holds a puller's messages in FIFO order until they can start, and runs them. No more start than freeSlots allows,
// and a worker is on its way whenever one can. It is the only part of a puller that workers share with the event loop.
//
// A waiting message has no goroutine, and a further worker starts only when the others are busy. Short handlers therefore
// share a few warm stacks, which is much cheaper than growing one for each message.
type runQueue struct {
	slots        int            // how many messages may run, including those within the quotas of their kinds
	maxYields    int            // how many more may run that have yielded their slots
	process      func(*message) // must lead to one call of the message's finish
	isHeld       func() bool    // reports whether prefetched messages must not start, because of a pause or a shutdown
	results      chan result    // buffered with one element per message that can be in flight
	slotsChanged chan struct{}  // signals that a slot was yielded or reserved, or that a message needs a read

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
// one, which bounds the messages on this node. The caller must hold the lock.
func (q *runQueue) freeSlots() int {
	return q.slots - q.started + min(q.yielded, q.maxYields)
}

// add queues a message that has arrived.
func (q *runQueue) add(m *message, goesFirst bool) {
	q.mu.Lock()
	defer q.unlockAndWake()

	if goesFirst {
		q.waiting = slices.Insert(q.waiting, 0, m)
	} else {
		q.waiting = append(q.waiting, m)
	}
}

// noteYield frees the slot of a message that is still running.
func (q *runQueue) noteYield() {
	q.mu.Lock()
	q.yielded++
	q.speed.endRun(time.Now())
	q.unlockAndWake()

	q.signalSlotsChanged()
}

// report hands the verdict of a finished message to the event loop. A message that has yielded its slot is counted until the
// loop calls forgetYielded.
func (q *runQueue) report(m *message, verdict ackVerdict) {
	if !m.started.IsZero() && !m.hasYielded {
		q.mu.Lock()
		q.started--
		q.speed.endRun(time.Now())
		q.unlockAndWake()
	}
	q.results <- result{m.Seq, verdict}
}

func (q *runQueue) forgetYielded() {
	q.mu.Lock()
	defer q.unlockAndWake()
	q.started--
	q.yielded--
}

func (q *runQueue) countYielded() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.yielded
}

// choosePrefetch returns how many messages to hold beyond the slots: see speedometer.
func (q *runQueue) choosePrefetch(s *prefetchState) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.speed.choosePrefetch(time.Now(), s.backlog, s.size)
}

// measureStall returns how long the oldest message has waited that could be handed over, or 0 if there is none.
func (q *runQueue) measureStall() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.waiting {
		if m.isPrefetched && !m.readySince.IsZero() {
			return time.Since(m.readySince)
		}
	}
	return 0
}

func (q *runQueue) signalSlotsChanged() {
	select {
	case q.slotsChanged <- struct{}{}:
	default:
	}
}

// unlockAndWake ends a change of the queue, after which a message may be able to start.
func (q *runQueue) unlockAndWake() {
	q.wakeWorker()
	q.mu.Unlock()
}

// wakeWorker sends a worker to the run queue if one is needed. The caller must hold the lock.
func (q *runQueue) wakeWorker() {
	if q.waking || !q.canStartNext() {
		return
	}
	q.waking = true
	if len(q.idle) == 0 {
		go q.runWorker()
		return
	}
	last := len(q.idle) - 1
	q.idle[last] <- true // The channel has a buffer for this.
	q.idle = q.idle[:last]
}

// canStartNext reports whether the first waiting message can start. The caller must hold the lock.
func (q *runQueue) canStartNext() bool {
	if q.closed || len(q.waiting) == 0 || q.freeSlots() <= 0 {
		return false
	}
	m := q.waiting[0]
	if m.isPrefetched && q.isHeld() {
		return false
	}
	if m.hasStaleRecord() {
		q.signalSlotsChanged() // The event loop reads it again.
		return false
	}
	return !m.awaitsRecord
}

// runWorker processes messages until the puller closes or releases it.
func (q *runQueue) runWorker() {
	wake := make(chan bool, 1)
	for open := true; open; open = <-wake {
		for m := q.takeNext(wake, true); m != nil; m = q.takeNext(wake, false) {
			q.process(m)
		}
	}
}

// takeNext returns the next message for a worker. If none can start, it returns nil and the worker has to wait for wake.
func (q *runQueue) takeNext(wake chan bool, wasWoken bool) *message {
	q.mu.Lock()
	defer q.mu.Unlock()
	if wasWoken {
		q.waking = false
	}
	switch {
	case q.closed:
		close(wake)
		return nil
	case !q.canStartNext():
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
	q.wakeWorker()
	return m
}

// removeWaiting takes the messages that match out of the queue.
func (q *runQueue) removeWaiting(matches func(*message) bool) (removed []*message) {
	q.mu.Lock()
	defer q.unlockAndWake()

	q.waiting = slices.DeleteFunc(q.waiting, func(m *message) bool {
		if !matches(m) {
			return false
		}
		removed = append(removed, m)
		return true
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

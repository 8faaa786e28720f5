package groups

import "time"

// The events of a key run one at a time, and on any node but the dispatcher's own, each of them waits for two round trips
// to NATS. A key with a long queue therefore stays on that node while it is much faster there. Slow handlers and a busy
// CPU remove that advantage, and such keys are spread like all others. This file has no clock and does no I/O.

const (
	// longQueue is how many events a key must have in order to stay on the dispatcher's node.
	longQueue = 8
	// turnaroundLifetime is how long a measurement counts. The next event of a key then measures another node again.
	turnaroundLifetime = time.Second
)

// turnaround is how long a batch has taken from its assignment to its results.
type turnaround struct {
	took  time.Duration
	ended time.Time
}

// affinity holds the latest turnarounds of a subscription on the dispatcher's own node, and on any other.
type affinity struct{ local, remote turnaround }

func (a *affinity) record(isLocal bool, sent, now time.Time) {
	t := turnaround{took: now.Sub(sent), ended: now}
	if isLocal {
		a.local = t
	} else {
		a.remote = t
	}
}

// favorsLocal reports whether the dispatcher's own node has recently been at least twice as fast as another.
func (a *affinity) favorsLocal(now time.Time) bool {
	return now.Sub(a.remote.ended) < turnaroundLifetime && 2*a.local.took < a.remote.took
}

// preferLocal returns the worker with the incarnation token self if the next event of a line should run there, and
// otherwise the picked one. An event that has failed or crashed a node should get to try the others.
func (f *flowControl) preferLocal(l *line, picked *workerState, self string, now time.Time) *workerState {
	if len(l.entries) < longQueue || l.Failures+l.Crashes > 0 || !f.affinity.favorsLocal(now) {
		return picked
	}
	for _, w := range f.workers {
		if w.Token == self && w.running < w.slots && !now.Before(w.pausedUntil) {
			return w
		}
	}
	return picked
}

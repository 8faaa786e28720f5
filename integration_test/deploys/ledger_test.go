//go:build long

package deploys_test

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

const timeLayout = "15:04:05.000"

// delivery is a message that must run once.
type delivery struct {
	item
	node string // It is empty if any node may run the message.
}

// ledger compares the messages that were sent with the handlers that have finished.
type ledger struct {
	maxDelay time.Duration

	mu       sync.Mutex
	due      map[delivery]time.Time
	runs     map[item][]nodeRun
	absences map[string][]absence // by node
}

// absence is the time from the exit of a process until its successor has joined. It depends mostly on the machine.
type absence struct{ from, to time.Time }

type nodeRun struct {
	node  string
	began time.Time
}

func (r nodeRun) String() string { return r.node + " at " + r.began.Format(timeLayout) }

func newLedger(maxDelay time.Duration) *ledger {
	return &ledger{maxDelay: maxDelay, due: map[delivery]time.Time{}, runs: map[item][]nodeRun{}, absences: map[string][]absence{}}
}

func (l *ledger) expect(d delivery, due time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due[d] = due
}

func (l *ledger) record(node string, r run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runs[r.Item] = append(l.runs[r.Item], nodeRun{node, r.Began})
}

func (l *ledger) recordAbsence(node string, a absence) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.absences[node] = append(l.absences[node], a)
}

// sumAbsences returns for how long a node was absent between two times. It requires l.mu.
func (l *ledger) sumAbsences(node string, from, to time.Time) (sum time.Duration) {
	for _, a := range l.absences[node] {
		begin := max(a.from.Sub(from), 0)
		end := min(a.to.Sub(from), to.Sub(from))
		sum += max(end-begin, 0)
	}
	return sum
}

// listRuns requires l.mu.
func (l *ledger) listRuns(d delivery) (runs []nodeRun) {
	for _, r := range l.runs[d.item] {
		if d.node == "" || d.node == r.node {
			runs = append(runs, r)
		}
	}
	return runs
}

// check reports lost, repeated and late messages, and logs the count and the longest delay of each path. A message
// for one particular node may also wait while that node has no process. The logged delays include that time.
func (l *ledger) check(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()

	delays := map[string][]time.Duration{}
	byTime := func(a, b delivery) int { return l.due[a].Compare(l.due[b]) }
	for _, d := range slices.SortedFunc(maps.Keys(l.due), byTime) {
		due := l.due[d]
		runs := l.listRuns(d)
		if len(runs) != 1 {
			natstest.Violationf(t, "%v was due at %s and has the runs %v, want one", d, due.Format(timeLayout), runs)
			continue
		}

		delay := runs[0].began.Sub(due).Round(time.Millisecond)
		limit := l.maxDelay + l.sumAbsences(d.node, due, runs[0].began)
		if delay > limit {
			t.Errorf("%v was due at %s and ran on %v, after %v, want at most %v", d, due.Format(timeLayout), runs[0], delay, limit)
		}
		delays[d.Path] = append(delays[d.Path], delay)
	}

	for _, path := range slices.Sorted(maps.Keys(delays)) {
		t.Logf("%-20s %5d deliveries, longest delay %v", path, len(delays[path]), slices.Max(delays[path]))
	}
}

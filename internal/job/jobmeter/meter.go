package jobmeter

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// A Meter remembers the counts of its last Steps intervals, each of which lasts for one Step.
const (
	Step  = 5 * time.Second
	Steps = 180
)

const (
	// maxStuck is how many stuck jobs of a kind are tracked for each problem.
	maxStuck = 8
	// maxDeficit lets 20 successes in a row end a period of failures of any length.
	maxDeficit = 20 * successWeight
)

// listWindows returns the lengths of the sliding windows in a report. A kind with few jobs needs the longer ones.
func listWindows() [5]time.Duration {
	return [...]time.Duration{30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, Steps * Step}
}

// Report is what one node knows about the jobs of one kind. Nodes exchange it as JSON.
type Report struct {
	Total   Counts    `json:",omitzero"`
	Windows [5]Counts `json:",omitzero"` // see listWindows
	// FailingSince is the first failure that successes have not made up for, and MissingSince the first missed signal
	// after a longest window without any.
	FailingSince time.Time `json:",omitzero"`
	MissingSince time.Time `json:",omitzero"`
	// Streak lists the last failures since LastSuccess, oldest first.
	Streak      []Failure `json:",omitempty"`
	LastSuccess time.Time `json:",omitzero"`
	// LastFailures has the last job with each outcome that is a failure.
	LastFailures map[Counter]Example `json:",omitempty"`
	// These are the last jobs that have failed an attempt, and have missed a signal.
	LastAttempt Example `json:",omitzero"`
	LastMiss    Example `json:",omitzero"`
	// Stuck lists jobs as this node has last written them, oldest write first. Only their records tell whether they still
	// are stuck.
	Stuck []Stuck `json:",omitempty"`
}

// Failure says how and when a job has failed.
type Failure struct {
	Outcome Counter
	At      time.Time
}

// Meter counts what one node has done to jobs. It is safe for concurrent use.
type Meter struct {
	now func() time.Time

	mu    sync.Mutex
	kinds map[string]*kindMeter
}

type kindMeter struct {
	Report
	deficit     int // a cumulative sum (CUSUM) of Counts.deficit
	lastFailure time.Time
	ring        [Steps]interval
}

type interval struct {
	step   int64
	counts Counts
}

func stepOf(t time.Time) int64 { return t.UnixNano() / int64(Step) }

// New returns a Meter that gets the server's time from now.
func New(now func() time.Time) *Meter { return &Meter{now: now, kinds: map[string]*kindMeter{}} }

// Register makes a kind appear before its first job. A monitor misses the increment with which a counter appears.
func (m *Meter) Register(kind string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kindOf(kind)
}

func (m *Meter) kindOf(name string) *kindMeter {
	k := m.kinds[name]
	if k == nil {
		k = &kindMeter{LastFailures: map[Counter]Example{}}
		m.kinds[name] = k
	}
	return k
}

// Count increments a counter for something that a record does not show.
func (m *Meter) Count(kind string, c Counter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kindOf(kind).count(c, m.now())
}

// Observe is called after this node has replaced a record. That write is a compare-and-swap, so no two nodes count the
// same outcome. It does nothing if m is nil.
func (m *Meter) Observe(before, after *jobrecord.Record) {
	counter, isCounted := classifyChange(before, after)
	stuck, isStuck := FindStuck(after)
	hasFailed := hasFailedAttempt(before, after)
	if m == nil || !isCounted && !isStuck && !hasFailed {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	k, now := m.kindOf(after.Kind), m.now()
	k.Stuck = slices.DeleteFunc(k.Stuck, func(s Stuck) bool { return s.ID == after.ID })
	if isStuck {
		k.Stuck = keepNewest(append(k.Stuck, stuck))
	}
	if hasFailed {
		k.LastAttempt = newExample(after.ID, "", after.Error, now)
	}
	if isCounted {
		k.count(counter, now)
		k.trackFailures(counter, after, now)
		k.trackSignals(listMissedSignals(before, after, counter), after, now)
	}
}

// keepNewest removes all but the last maxStuck jobs with each problem.
func keepNewest(all []Stuck) []Stuck {
	left := map[Problem]int{}
	for _, s := range all {
		left[s.Problem]++
	}
	kept := all[:0]
	for _, s := range all {
		if left[s.Problem] <= maxStuck {
			kept = append(kept, s)
		}
		left[s.Problem]--
	}
	return kept
}

func (k *kindMeter) count(c Counter, now time.Time) {
	step := stepOf(now)
	at := &k.ring[step%Steps]
	if at.step != step {
		*at = interval{step: step}
	}
	at.counts[c]++
	k.Total[c]++
}

func (k *kindMeter) trackFailures(c Counter, j *jobrecord.Record, now time.Time) {
	var one Counts
	one[c] = 1
	if one.failures() > 0 {
		if k.deficit == 0 || now.Sub(k.lastFailure) > Steps*Step {
			k.FailingSince = now
		}
		k.lastFailure = now
		k.LastFailures[c] = newExample(j.ID, "", j.Error, now)
		k.Streak = append(k.Streak[max(len(k.Streak)+1-minSample, 0):], Failure{c, now})
	}
	if one.successes() > 0 {
		k.Streak = nil
		k.LastSuccess = now
	}
	k.deficit = min(max(k.deficit+one.deficit(), 0), maxDeficit)
}

func (k *kindMeter) trackSignals(missed []string, j *jobrecord.Record, now time.Time) {
	if len(missed) == 0 {
		return
	}
	if now.Sub(k.LastMiss.At) > Steps*Step {
		k.MissingSince = now
	}
	k.count(MissedSignals, now)
	k.LastMiss = newExample(j.ID, strings.Join(missed, ", "), j.Error, now)
}

// countsAt returns the counts of the interval that is age steps older than the current one.
func (k *kindMeter) countsAt(now time.Time, age int) Counts {
	step := stepOf(now) - int64(age)
	if step < 0 || k.ring[step%Steps].step != step {
		return Counts{}
	}
	return k.ring[step%Steps].counts
}

// Reports returns the report of each kind.
func (m *Meter) Reports() map[string]Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, now := map[string]Report{}, m.now()
	for name, k := range m.kinds {
		k.Stuck = slices.DeleteFunc(k.Stuck, func(s Stuck) bool { return s.isOutdated(now) })
		r := k.Report
		r.LastFailures = maps.Clone(r.LastFailures)
		r.Streak = slices.Clone(r.Streak)
		r.Stuck = slices.Clone(r.Stuck)
		for i, length := range listWindows() {
			for age := range int(length/Step) + 1 { // The current interval is incomplete.
				r.Windows[i].add(k.countsAt(now, age))
			}
		}
		all[name] = r
	}
	return all
}

// Past returns the counts of each kind in the last Steps intervals, oldest first.
func (m *Meter) Past() map[string][]Counts {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, now := map[string][]Counts{}, m.now()
	for name, k := range m.kinds {
		series := make([]Counts, Steps)
		for age := range series {
			series[Steps-1-age] = k.countsAt(now, age)
		}
		all[name] = series
	}
	return all
}

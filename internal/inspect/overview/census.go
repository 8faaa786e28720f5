package overview

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/job/jobmeter"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/routing/stats"
)

// This file finds incidents in the records of jobs. It has no clock and does no I/O.

const (
	// maxAuditedStuck is how many stuck jobs of a kind are kept as examples.
	maxAuditedStuck = 4
	// maxSignalNames bounds the memory for a kind whose signals have a different name in each job.
	maxSignalNames = 200
	// A signal is an incident once minHolders jobs hold it, and the first has done so for minHoldingAge.
	minHolders    = 3
	minHoldingAge = 20 * time.Second
	// minUnhandledAge leaves time for the message of a job that is being started.
	minUnhandledAge = 30 * time.Second
)

// census sums up records, by kind.
type census map[string]*kindCensus

type kindCensus struct {
	stuck       []jobmeter.Stuck
	exhausted   int                 // the jobs whose undo has no retries left
	held        map[string]jobGroup // the jobs that hold a signal while they wait for others, by its name
	known       map[string]bool     // the signals that some job waits for or has received
	undecodable jobGroup            // the jobs that hold a value of their signal which the handler cannot decode
	unstarted   jobGroup            // the jobs that have no delay and have never run
}

// jobGroup counts jobs, and keeps the one that has been in the group for the longest time as the example.
type jobGroup struct {
	jobs     int
	since    time.Time
	example  jobmeter.Example
	waitsFor string
}

func (g jobGroup) plus(one jobGroup) jobGroup {
	one.jobs = g.jobs + 1
	if g.jobs == 0 || one.since.Before(g.since) {
		return one
	}
	g.jobs++
	return g
}

func (g jobGroup) toIncident(problem jobmeter.Problem) stats.JobIncident {
	in := describeIncident("", jobmeter.Incident{Problem: problem, Example: g.example, Since: g.since})
	in.Jobs = g.jobs
	in.WaitsFor = g.waitsFor
	return in
}

func (c census) add(r *jobrecord.Record) {
	k := c[r.Kind]
	if k == nil {
		k = &kindCensus{held: map[string]jobGroup{}, known: map[string]bool{}}
		c[r.Kind] = k
	}
	if s, isStuck := jobmeter.FindStuck(r); isStuck {
		if s.Exhausted {
			k.exhausted++
		}
		k.stuck = append(k.stuck, s)
		slices.SortStableFunc(k.stuck, func(a, b jobmeter.Stuck) int { return a.Since.Compare(b.Since) })
		k.stuck = k.stuck[:min(len(k.stuck), maxAuditedStuck)]
	}
	if r.State == jobrecord.Waiting {
		k.addKnownSignals(r)
		k.addHeldSignals(r)
	}
	if r.IsUntouched() && r.NextRun().IsZero() {
		k.unstarted = k.unstarted.plus(jobGroup{since: r.Changed, example: jobmeter.Example{ID: r.ID}})
	}
}

func (c census) clone() census {
	all := census{}
	for kind, k := range c {
		copied := *k
		copied.stuck = slices.Clone(k.stuck)
		copied.held = maps.Clone(k.held)
		copied.known = maps.Clone(k.known)
		all[kind] = &copied
	}
	return all
}

// of returns an empty census for a kind without records.
func (c census) of(kind string) kindCensus {
	if c[kind] == nil {
		return kindCensus{}
	}
	return *c[kind]
}

// listAwaitedSignals returns the signals for which a job is suspended.
func listAwaitedSignals(r *jobrecord.Record) []string {
	switch wait := r.Notes.Wait; {
	case !r.IsSuspended():
	case wait.Type == jobrecord.TypeSignal:
		return []string{wait.Name}
	case wait.Type == jobrecord.TypeAny:
		return r.Flow.Any.Signals
	}
	return nil
}

func (k *kindCensus) addKnownSignals(r *jobrecord.Record) {
	names := slices.Concat(listAwaitedSignals(r), r.Flow.Missed)
	for name, s := range r.Notes.Signals {
		if !s.Unread || s.Late {
			names = append(names, name)
		}
	}
	for _, name := range names {
		if _, isHeld := k.held[name]; isHeld || len(k.known) < maxSignalNames {
			k.known[name] = true
		}
	}
}

func (k *kindCensus) addHeldSignals(r *jobrecord.Record) {
	awaited := listAwaitedSignals(r)
	if len(awaited) == 0 {
		return
	}
	for name, s := range r.Notes.Signals {
		one := jobGroup{since: s.ArrivedAt(), example: jobmeter.Example{ID: r.ID, Name: name}, waitsFor: strings.Join(awaited, ", ")}
		_, isHeld := k.held[name]
		switch {
		case s.Mismatch != "" && slices.Contains(awaited, name):
			one.example.Error = meter.TruncateText(s.Mismatch)
			k.undecodable = k.undecodable.plus(one)
		case s.Unread && (isHeld || len(k.held) < maxSignalNames):
			k.held[name] = k.held[name].plus(one)
		}
	}
}

// findUnknownSignal returns the largest group of jobs that hold a signal although none is known to wait for it.
func (k *kindCensus) findUnknownSignal() (most jobGroup, found bool) {
	for _, name := range slices.Sorted(maps.Keys(k.held)) {
		if g := k.held[name]; !k.known[name] && g.jobs > most.jobs {
			most = g
		}
	}
	return most, most.jobs >= minHolders
}

// findUnreadSignals reports whether waiting jobs hold a signal that is probably misnamed, or that has the wrong type.
func (k *kindCensus) findUnreadSignals(now time.Time) (stats.JobIncident, bool) {
	g, found := k.findUnknownSignal()
	if !found {
		g = k.undecodable
	}
	return g.toIncident(jobmeter.SignalsUnread), g.jobs > 0 && now.Sub(g.since) >= minHoldingAge
}

// findUnhandled reports whether jobs have never run although their messages are gone. The caller has found that no node
// handles the kind as jobs.
func (k *kindCensus) findUnhandled(work stats.KindOverview, now time.Time) (stats.JobIncident, bool) {
	areMessagesGone := work.Nodes > 0 && work.Waiting+work.Running+work.Retrying < k.unstarted.jobs
	return k.unstarted.toIncident(jobmeter.JobsUnhandled), areMessagesGone && now.Sub(k.unstarted.since) >= minUnhandledAge
}

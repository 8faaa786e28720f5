package overview

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/job/jobmeter"
	"github.com/catga/catga-go/internal/job/jobrecord"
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
)

// census sums up records, by kind.
type census map[string]*kindCensus

type kindCensus struct {
	stuck     []jobmeter.Stuck
	exhausted int                   // the jobs whose undo has no retries left
	held      map[string]heldSignal // the signals that jobs hold while they wait for others, by name
	known     map[string]bool       // the signals that some job waits for or has received
}

// heldSignal describes the jobs that hold one signal, with the first of them as the example.
type heldSignal struct {
	jobs     int
	since    time.Time
	id       string
	waitsFor string
}

func (c census) add(r *jobrecord.Record) {
	k := c[r.Kind]
	if k == nil {
		k = &kindCensus{held: map[string]heldSignal{}, known: map[string]bool{}}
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
}

func (c census) clone() census {
	all := census{}
	for kind, k := range c {
		all[kind] = &kindCensus{slices.Clone(k.stuck), k.exhausted, maps.Clone(k.held), maps.Clone(k.known)}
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
	for _, name := range r.ListUnreadSignals() {
		h, isHeld := k.held[name]
		if !isHeld && len(k.held) == maxSignalNames {
			continue
		}
		if at := r.Notes.Signals[name].ArrivedAt(); !isHeld || at.Before(h.since) {
			h = heldSignal{jobs: h.jobs, since: at, id: r.ID, waitsFor: strings.Join(awaited, ", ")}
		}
		h.jobs++
		k.held[name] = h
	}
}

// findUnknownSignal returns the signal that the most jobs hold although none is known to wait for it.
func (k *kindCensus) findUnknownSignal() (name string, most heldSignal, found bool) {
	for _, candidate := range slices.Sorted(maps.Keys(k.held)) {
		if h := k.held[candidate]; !k.known[candidate] && h.jobs > most.jobs {
			name, most = candidate, h
		}
	}
	return name, most, most.jobs >= minHolders
}

// findUnreadSignals reports whether waiting jobs hold a signal that is probably misnamed.
func (k *kindCensus) findUnreadSignals(now time.Time) (JobIncident, bool) {
	name, h, found := k.findUnknownSignal()
	in := JobIncident{Jobs: h.jobs, WaitsFor: h.waitsFor}
	in.Problem = jobmeter.SignalsUnread
	in.Example = jobmeter.Example{ID: h.id, Name: name}
	in.Since = h.since
	return in, found && now.Sub(h.since) >= minHoldingAge
}

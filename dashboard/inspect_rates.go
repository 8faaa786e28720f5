package dashboard

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
)

// rateWindow is the period over which rates are averaged. A shorter one is noisy, and a longer one lags.
const rateWindow = 5 * time.Second

// maxSampleGap is the age from which on an earlier sample says nothing about the present.
const maxSampleGap = 10 * rateWindow

// rateTracker computes rates from successive samples of the counters that the nodes report.
type rateTracker struct {
	samples []sample // covering the last rateWindow, oldest first
	delta   sample   // the difference between the newest and the oldest sample
	kinds   map[string]kindRates
	known   map[string]nodeSample // the latest sample of each member, including dead ones

	// backlogSince holds when the backlog of each kind began. It is set only by a sample that has read the history.
	backlogSince map[string]time.Time
}

// sample holds the counters at one time, or the difference between two samples.
type sample struct {
	at      time.Time
	nodes   map[string]nodeSample
	waiting map[string]int // by kind
	paused  int            // paused (kind, node) pairs
}

type nodeSample struct {
	incarnation uint64
	started     time.Time
	seconds     float64 // the period that a difference covers
	running     int
	kinds       map[string]kindSample
}

func (n nodeSample) totalDone() (total uint64) {
	for _, k := range n.kinds {
		total += k.done
	}
	return total
}

type kindSample struct {
	done, failed     uint64
	received, called uint64
	times            cluster.Histogram
	jobs             jobSample
	isJob            bool
}

// addSample records a sample and recomputes the rates. The baseline for the first sample comes from the history that
// the nodes keep.
func (f *rateTracker) addSample(
	ctx context.Context, i *Inspector, now time.Time, v cluster.View, o cluster.Overview,
) error {
	l := sample{at: now, nodes: map[string]nodeSample{}, waiting: map[string]int{}, paused: len(o.PausedKinds)}
	for _, k := range o.Kinds {
		l.waiting[k.Kind] = k.Waiting
		l.paused += k.Paused
	}
	for _, r := range o.Reports {
		m, _ := v.Member(r.Node)
		n := nodeSample{incarnation: m.Incarnation, started: m.Started, kinds: map[string]kindSample{}}
		for _, s := range r.Kinds {
			n.running += s.InFlight
			n.kinds[s.Kind] = kindSample{done: s.Times.Count(), failed: s.Failed, received: s.Received, called: s.Calls, times: s.Times}
		}
		for _, s := range r.Jobs {
			if k, isHandled := n.kinds[s.Kind]; isHandled {
				k.jobs = sampleJobStats(s)
				k.isJob = true
				n.kinds[s.Kind] = k
			}
		}
		l.nodes[r.Node] = n
	}
	f.backlogSince = nil
	if len(f.samples) == 0 || now.Sub(f.samples[len(f.samples)-1].at) > maxSampleGap {
		history, err := i.node.History(ctx)
		if err != nil {
			return err
		}
		before := sampleFromHistory(history, l)
		f.backlogSince = i.rewindBacklogs(ctx, history, o, now, before)
		f.samples = []sample{before}
	}
	// Carry forward the counters of an unresponsive node. Otherwise all its work would appear as a spike when it
	// responds again.
	for id, was := range f.samples[len(f.samples)-1].nodes {
		if m, ok := v.Member(id); ok && l.nodes[id].kinds == nil &&
			m.State != cluster.Offline && m.Incarnation == was.incarnation {
			was.running = 0
			l.nodes[id] = was
		}
	}
	f.trackRejoins(l)
	maps.DeleteFunc(f.known, func(id string, _ nodeSample) bool { _, ok := v.Member(id); return !ok })
	f.samples = append(f.samples, l)
	// Also discard samples from before a pause or resume, which would distort the estimate of how long a backlog takes
	// to drain.
	for len(f.samples) > 2 && (now.Sub(f.samples[1].at) >= rateWindow || f.samples[0].paused != l.paused) {
		f.samples = slices.Delete(f.samples, 0, 1)
	}
	f.delta = l.minus(f.samples[0])
	f.sumByKind(l)
	return nil
}

// trackRejoins detects processes that stalled and rejoined. They have a new incarnation but keep their counters, so
// their baseline must not be reset to zero.
func (f *rateTracker) trackRejoins(l sample) {
	if f.known == nil {
		f.known = map[string]nodeSample{}
	}
	for id, n := range l.nodes {
		if was := f.known[id]; was.incarnation != n.incarnation && was.totalDone() > 0 && n.totalDone() >= was.totalDone() {
			was.incarnation = n.incarnation
			for _, l := range f.samples { // each sample eventually becomes the baseline
				l.nodes[id] = was
			}
		}
		f.known[id] = n
	}
}

// sampleFromHistory reconstructs the counters as they were baselineSteps ago. The backlogs are those of now.
func sampleFromHistory(history map[string]map[string][]cluster.Point, now sample) sample {
	const steps = baselineSteps
	before := sample{
		now.at.Truncate(cluster.HistoryStep).Add(-steps * cluster.HistoryStep),
		map[string]nodeSample{},
		maps.Clone(now.waiting), now.paused,
	}
	for id, n := range now.nodes {
		kinds := map[string]kindSample{}
		for kind, k := range n.kinds {
			if points := history[id][kind]; len(points) > steps+1 {
				for _, p := range points[len(points)-1-steps:] { // includes the newest, incomplete step
					k.done, k.failed = k.done-min(p.Done, k.done), k.failed-min(p.Failed, k.failed)
					k.jobs = k.jobs.minus(sampleJobPoint(p))
				}
			}
			k.times = cluster.Histogram{}
			kinds[kind] = k
		}
		before.nodes[id] = nodeSample{incarnation: n.incarnation, started: n.started, kinds: kinds}
	}
	return before
}

// minus returns how much the counters have increased since an earlier sample. A node that started in between counts
// from zero. An older node that responds for the first time has no baseline and contributes nothing yet.
func (l sample) minus(before sample) sample {
	grown := sample{at: before.at, nodes: map[string]nodeSample{}, waiting: map[string]int{}}
	for kind, n := range l.waiting {
		grown.waiting[kind] = n - before.waiting[kind]
	}
	for id, n := range l.nodes {
		was, from := before.nodes[id], before.at
		if was.incarnation != n.incarnation {
			was = nodeSample{}
			if n.started.Before(before.at) {
				was = n
			}
		}
		if n.started.After(from) {
			from = n.started
		}
		kinds := map[string]kindSample{}
		for kind, k := range n.kinds {
			b := was.kinds[kind]
			kinds[kind] = kindSample{
				k.done - min(b.done, k.done), k.failed - min(b.failed, k.failed), k.received, k.called,
				k.times.Minus(b.times), k.jobs.minus(b.jobs), k.isJob,
			}
		}
		grown.nodes[id] = nodeSample{
			incarnation: n.incarnation, seconds: max(l.at.Sub(from), stateCacheTTL).Seconds(), running: n.running,
			kinds: kinds,
		}
	}
	return grown
}

// windowSeconds returns the time between the oldest and the newest sample.
func (f *rateTracker) windowSeconds() float64 {
	return max(f.samples[len(f.samples)-1].at.Sub(f.delta.at).Seconds(), 0.001)
}

type nodeRates struct {
	running          int
	perS, failedPerS float64
}

func (f *rateTracker) ratesOfNode(id string) nodeRates {
	n := f.delta.nodes[id]
	is := nodeRates{running: n.running}
	for _, k := range n.kinds {
		is.perS, is.failedPerS = is.perS+float64(k.done)/n.seconds, is.failedPerS+float64(k.failed)/n.seconds
	}
	return is
}

type kindRates struct {
	arrivingPerS, perS, failedPerS float64
	times                          cluster.Histogram
	stored, called                 bool // whether the kind has received durable messages, and RPCs
}

// sumByKind aggregates the rates of all nodes by kind.
func (f *rateTracker) sumByKind(l sample) {
	f.kinds = map[string]kindRates{}
	for _, n := range f.delta.nodes {
		for name, is := range n.kinds {
			k := f.kinds[name]
			k.perS, k.failedPerS, k.times = k.perS+float64(is.done)/n.seconds,
				k.failedPerS+float64(is.failed)/n.seconds, k.times.Plus(is.times)
			k.stored, k.called = k.stored || is.received > 0, k.called || is.called > 0
			f.kinds[name] = k
		}
	}
	for _, n := range l.nodes { // if no handler finished within the window, use the all-time durations
		for name, is := range n.kinds {
			if k := f.kinds[name]; k.perS == 0 {
				k.times = k.times.Plus(is.times)
				f.kinds[name] = k
			}
		}
	}
}

func (f *rateTracker) ratesOfKind(name string) kindRates {
	k := f.kinds[name]
	k.arrivingPerS = max(k.perS+float64(f.delta.waiting[name])/f.windowSeconds(), 0)
	return k
}

package vitals

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
)

// This file has no clock and does no I/O.

const (
	// Errors are a symptom once there have been minErrors over minLasted, which outlasts an election.
	minErrors = 3
	minLasted = 20 * time.Second

	// A node differs from its peers by these factors, unless the difference is below the minimum.
	errorFactor, minErrorShare = 5, 0.25
	slowFactor, minSlowness    = 10, 250 * time.Millisecond
	minOwnRuns, minPeerRuns    = 10, 10
	// maxSkew is well above the second within which the nodes reply.
	maxSkew = 5 * time.Second
)

// Report is what one node has measured. It is sent as JSON.
type Report struct {
	Time    time.Time             // by the node's own clock
	Callers []Results             `json:",omitempty"`
	Runs    map[string]meter.Runs `json:",omitempty"` // by kind
	// Blocked counts the messages that wait behind full dispatchers, by the kind that fills those.
	Blocked map[string]int `json:",omitempty"`
	// EmptySpreads holds for how long each spread without keys has had none.
	EmptySpreads map[string]time.Duration `json:",omitempty"`
	Outboxes     []OutboxReport           `json:",omitempty"`
}

// Symptoms is what the reports of all nodes show together.
type Symptoms struct {
	FailingCallers []FailingCallers
	Work           map[string]Work // by kind
	Differences    []Difference    // sorted by node
	Blocked        map[string]int  // see Report
	EmptySpreads   map[string]time.Duration
	Outboxes       map[string]Outbox // by database
}

// FailingCallers is an operation that keeps failing. Its Results are the sum of Nodes, with the longest durations.
type FailingCallers struct {
	Results
	Nodes []string
}

// Work describes the handlers of a kind on all nodes.
type Work struct {
	Oldest     time.Duration // the age of the oldest running handler
	OldestOn   string        // its node
	Overdue    int           // the handlers that run long after their time limit
	OverdueFor time.Duration // by how much the worst one has exceeded it
	Nodes      []string      // where they run
}

// Aspect is a respect in which a node can differ from its peers.
type Aspect int

// These are the aspects. Own and Peers of a Difference are in the unit that each names.
const (
	HandlerErrors Aspect = iota // the share of the runs of a kind that fail
	Latency                     // the median duration of a kind's handler, in nanoseconds
	CallerErrors                // 1 if an operation fails, and 0 if it works
	Clock                       // the offset of the clock, in nanoseconds
)

// Difference is one way in which a node differs from its peers.
type Difference struct {
	Node       string
	Aspect     Aspect
	Of         string // the kind or the state store
	Own, Peers float64
}

// Judge combines the reports, which are indexed by node ID. now is the time of the NATS server.
func Judge(reports map[string]Report, now time.Time) Symptoms {
	s := Symptoms{Work: map[string]Work{}, Blocked: map[string]int{}, EmptySpreads: map[string]time.Duration{}}
	nodes := slices.Sorted(maps.Keys(reports))
	for _, node := range nodes {
		for kind, runs := range reports[node].Runs {
			s.Work[kind] = s.Work[kind].plus(node, runs)
		}
		for kind, n := range reports[node].Blocked {
			s.Blocked[kind] += n
		}
		for name, age := range reports[node].EmptySpreads {
			s.EmptySpreads[name] = max(s.EmptySpreads[name], age)
		}
	}
	s.Outboxes = judgeOutboxes(nodes, reports)
	s.FailingCallers, s.Differences = judgeCallers(nodes, reports)
	for _, kind := range slices.Sorted(maps.Keys(s.Work)) {
		s.Differences = append(s.Differences, compareHandlers(kind, nodes, reports)...)
	}
	s.Differences = append(s.Differences, compareClocks(nodes, reports, now)...)
	slices.SortStableFunc(s.Differences, func(a, b Difference) int { return cmp.Compare(a.Node, b.Node) })
	return s
}

func (w Work) plus(node string, r meter.Runs) Work {
	if r.Oldest > w.Oldest {
		w.Oldest, w.OldestOn = r.Oldest, node
	}
	if r.Overdue > 0 {
		w.Overdue += r.Overdue
		w.OverdueFor = max(w.OverdueFor, r.OverdueFor)
		w.Nodes = append(w.Nodes, node)
	}
	return w
}

func judgeCallers(nodes []string, reports map[string]Report) (all []FailingCallers, differences []Difference) {
	failing := map[Operation]FailingCallers{}
	for _, node := range nodes {
		for _, r := range reports[node].Callers {
			if r.Failed < minErrors || r.Lasted < minLasted {
				continue
			}
			f := failing[r.Operation]
			f.Operation, f.LastError = r.Operation, r.LastError
			f.Failed, f.Succeeded = f.Failed+r.Failed, f.Succeeded+r.Succeeded
			f.Age, f.Lasted = max(f.Age, r.Age), max(f.Lasted, r.Lasted)
			f.Nodes = append(f.Nodes, node)
			failing[r.Operation] = f
		}
	}
	all = slices.SortedFunc(maps.Values(failing), func(a, b FailingCallers) int {
		return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Verb, b.Verb))
	})
	for _, f := range all {
		if len(f.Nodes) == 1 && isFailingAlone(f, reports) {
			differences = append(differences, Difference{Node: f.Nodes[0], Aspect: CallerErrors, Of: f.Of, Own: 1})
		}
	}
	return all, differences
}

// isFailingAlone reports whether the operation works on another node, and has not even begun to fail on any.
func isFailingAlone(f FailingCallers, reports map[string]Report) bool {
	isConfirmed := false
	for node, r := range reports {
		at := slices.IndexFunc(r.Callers, func(other Results) bool { return other.Operation == f.Operation })
		if node == f.Nodes[0] || at < 0 {
			continue
		}
		if r.Callers[at].Failed > 0 {
			return false
		}
		isConfirmed = isConfirmed || r.Callers[at].Works
	}
	return isConfirmed
}

// compareHandlers compares each node with the sum of the others. If most nodes differ, none of them does.
func compareHandlers(kind string, nodes []string, reports map[string]Report) (found []Difference) {
	var all meter.Recent
	active := 0
	for _, node := range nodes {
		recent := reports[node].Runs[kind].Recent
		all.Times, all.Failed = all.Times.Plus(recent.Times), all.Failed+recent.Failed
		if recent.Times.Count() > 0 {
			active++
		}
	}
	for _, node := range nodes {
		own := reports[node].Runs[kind].Recent
		peers := meter.Recent{Times: all.Times.Minus(own.Times), Failed: all.Failed - own.Failed}
		if !own.IsSteady || own.Times.Count() < minOwnRuns || peers.Times.Count() < minPeerRuns {
			continue
		}
		ownShare, peerShare := own.FailedShare(), peers.FailedShare()
		ownTime, peerTime := own.Times.Quantile(0.5), peers.Times.Quantile(0.5)
		switch {
		case own.Failed >= minOwnRuns && ownShare >= minErrorShare && ownShare >= errorFactor*peerShare:
			found = append(found, Difference{node, HandlerErrors, kind, ownShare, peerShare})
		// Errors can be much quicker than work, and the median lags when all nodes slow down, so only unaffected peers set the pace.
		case peerShare >= minErrorShare, ownTime < 2*peers.Times.Quantile(0.95):
		case ownTime >= slowFactor*peerTime && ownTime-peerTime >= minSlowness:
			found = append(found, Difference{node, Latency, kind, float64(ownTime), float64(peerTime)})
		}
	}
	if 2*len(found) > active {
		return nil
	}
	return found
}

// compareClocks compares each clock with the median of all, in which that of the NATS server decides a tie.
func compareClocks(nodes []string, reports map[string]Report, now time.Time) (found []Difference) {
	offsets := []time.Duration{0}
	for _, node := range nodes {
		offsets = append(offsets, reports[node].Time.Sub(now))
	}
	slices.Sort(offsets)
	usual := offsets[len(offsets)/2]
	if other := offsets[(len(offsets)-1)/2]; other.Abs() < usual.Abs() {
		usual = other
	}
	for _, node := range nodes {
		if skew := reports[node].Time.Sub(now) - usual; skew.Abs() > maxSkew {
			found = append(found, Difference{Node: node, Aspect: Clock, Own: float64(skew)})
		}
	}
	return found
}

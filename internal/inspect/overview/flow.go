package overview

import (
	"cmp"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// This file has no clock and does no I/O.

// Listed is how many lanes, long keys and failing keys an overview lists for each kind.
const Listed = 10

// Flow is the state of a kind's flow control. Nodes exchange it as JSON, and stats.FlowOverview documents the fields.
type Flow struct {
	Kind, Dispatcher   string
	Rate, ClusterLimit int
	Per                time.Duration
	Waiting            waiting.Backlog
	Running, Lanes     int
	Paused             int `json:",omitempty"`
	Held               waiting.Hold
	Largest            []Lane
	Unlimited          []string
	// NewestAssigned is when the newest message was stored that the dispatcher of lanes has assigned to a worker.
	NewestAssigned time.Time `json:",omitzero"`
}

// Lane is the state of one lane. Nodes exchange it as JSON, and stats.LaneOverview documents the fields.
type Lane struct {
	Lane    string
	Waiting waiting.Backlog
	Running int
	Limit   stats.LaneLimit
	Full    bool
	Held    waiting.Hold
}

// Key is the state of one key. Nodes exchange it as JSON, and stats.KeyOverview documents the fields.
type Key struct {
	Kind, Key             string
	Waiting               waiting.Backlog
	Attempts              int
	MessageID, LastError  string
	FailingSince, RetryAt time.Time
}

// AppendKey adds a key with the given first message and length to the candidates for SelectKeys.
func AppendKey(all []Key, name string, head waiting.Message, length int) []Key {
	k := Key{Kind: head.Kind, Key: name, Waiting: waiting.Backlog{Messages: length, Oldest: head.Stored}, Attempts: head.Failures}
	if head.Failures > 0 {
		k.MessageID, k.LastError = head.Failure.ID, head.Failure.LastError
		k.FailingSince, k.RetryAt = head.Failure.Since, head.Due
	} else if length == 1 {
		return all
	}
	if len(all)%1024 == 0 { // Selecting early bounds the memory and the cost of sorting.
		all = SelectKeys(all)
	}
	return append(all, k)
}

// SelectKeys returns, for each kind, the keys with the longest queues and the failing keys with the oldest messages. They
// are sorted by kind and then by length, longest first. It reorders its argument.
func SelectKeys(all []Key) (selected []Key) {
	longestFirst := func(a, b Key) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), b.Waiting.Messages-a.Waiting.Messages, cmp.Compare(a.Key, b.Key))
	}
	slices.SortFunc(all, longestFirst)
	var others []Key
	long, failing := map[string]int{}, map[string]int{}
	for _, k := range all {
		if k.Waiting.Messages > 1 && long[k.Kind] < Listed {
			long[k.Kind]++
			selected = append(selected, k)
		} else if k.Attempts > 0 {
			others = append(others, k)
		}
	}
	slices.SortStableFunc(others, func(a, b Key) int { return a.Waiting.Oldest.Compare(b.Waiting.Oldest) })
	for _, k := range others {
		if failing[k.Kind]++; failing[k.Kind] <= Listed {
			selected = append(selected, k)
		}
	}
	slices.SortFunc(selected, longestFirst)
	return selected
}

// combineFlows returns the flow control of each kind that has any, sorted by kind. A kind that has only a cluster limit
// has no dispatcher, so its state is inferred from its work queue.
func combineFlows(work waiting.Backlogs, answers map[string]Answer) (all []Flow) {
	flows := map[string]Flow{}
	for _, a := range answers {
		for kind, limit := range a.ClusterLimits {
			f := flows[kind]
			strictest := flow.KindLimit{Concurrency: f.ClusterLimit}.Stricter(flow.KindLimit{Concurrency: limit})
			flows[kind] = Flow{
				Kind: kind, ClusterLimit: strictest.Concurrency, Waiting: work[kind], Running: f.Running + a.WorkRuns[kind],
			}
		}
	}
	for kind, f := range flows {
		if f.Waiting.Messages > 0 {
			f.Held = waiting.Hold{By: stats.BottleneckSlots, Since: f.Waiting.Oldest}
			if f.ClusterLimit <= countActiveSlots(kind, answers) {
				f.Held.By = stats.BottleneckClusterLimit
			}
			flows[kind] = f
		}
	}
	for _, a := range answers {
		for _, f := range a.Flows {
			flows[f.Kind] = f.withUnstarted(answers)
		}
	}
	for _, f := range flows {
		for _, a := range answers { // Keyed messages count toward the same limits.
			if _, _, isSubscription := wire.ParseSubscriptionKind(f.Kind); !isSubscription {
				f.Running += a.KeyedRuns[f.Kind]
			}
			f.Held = cmp.Or(a.Holds[f.Kind], f.Held)
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b Flow) int { return cmp.Compare(a.Kind, b.Kind) })
	return all
}

// withUnstarted moves the messages that wait on a worker from Running to Waiting. A dispatcher cannot tell which of its
// assignments those are, but none of them is newer than NewestAssigned.
func (f Flow) withUnstarted(answers map[string]Answer) Flow {
	unstarted, canWait := f.Running, false
	for _, a := range answers {
		for _, s := range a.Kinds {
			if s.Kind != f.Kind {
				continue
			}
			started, isReported := a.WorkRuns[f.Kind]
			if !isReported { // No assignment waits on this node, so any running handler of the kind may be one.
				started = s.InFlight
			}
			canWait = canWait || isReported || s.Paused // A paused node is about to refuse its assignment.
			unstarted -= started
		}
	}
	if canWait && unstarted > 0 && !f.NewestAssigned.IsZero() {
		f.Waiting = f.Waiting.Plus(waiting.Backlog{Messages: unstarted, Oldest: f.NewestAssigned})
		f.Running -= unstarted
	}
	return f
}

// countActiveSlots returns the work-queue slots of the nodes that have not paused a kind.
func countActiveSlots(kind string, answers map[string]Answer) (slots int) {
	for _, a := range answers {
		for _, s := range a.Kinds {
			if s.Kind == kind && !s.Paused {
				slots += s.Places
			}
		}
	}
	return slots
}

// addFullPools names the SharedLimit as the bottleneck of each backlog for which no node has a slot, unless another limit
// holds that backlog back. The flows stay sorted by kind.
func addFullPools(flows []Flow, kinds []stats.KindOverview, answers map[string]Answer) []Flow {
	fullNodes := map[string]int{}
	for _, a := range answers {
		for _, kind := range a.FullPools {
			fullNodes[kind]++
		}
	}
	for _, k := range kinds {
		if k.Waiting == 0 || k.Paused > 0 || fullNodes[k.Kind] < max(k.Nodes, 1) {
			continue
		}
		at, isListed := slices.BinarySearchFunc(flows, k.Kind, func(f Flow, kind string) int { return cmp.Compare(f.Kind, kind) })
		if !isListed {
			backlog := waiting.Backlog{Messages: k.Waiting, Oldest: k.Oldest}
			flows = slices.Insert(flows, at, Flow{Kind: k.Kind, Waiting: backlog, Running: k.Running})
		}
		f := &flows[at]
		if by := f.Held.By; by == "" || by == stats.BottleneckSlots || by == stats.BottleneckClusterLimit && f.Running < f.ClusterLimit {
			f.Held = f.Held.Next(stats.BottleneckSharedLimit, k.Oldest)
		}
	}
	return flows
}

// describeFlows returns the public form of the flows that the nodes have reported.
func describeFlows(flows []Flow) (all []stats.FlowOverview) {
	for _, f := range flows {
		is := stats.FlowOverview{
			Kind: f.Kind, Dispatcher: f.Dispatcher, Rate: f.Rate, Per: f.Per, ClusterLimit: f.ClusterLimit,
			Waiting: f.Waiting.Messages, Running: f.Running, Paused: f.Paused, Lanes: f.Lanes,
			HeldBy: f.Held.By, HeldSince: f.Held.Since, Unlimited: f.Unlimited,
		}
		for _, l := range f.Largest {
			is.Largest = append(is.Largest, stats.LaneOverview{
				Lane: l.Lane, Waiting: l.Waiting.Messages, Running: l.Running, Oldest: l.Waiting.Oldest,
				Limit: l.Limit, Full: l.Full, HeldBy: l.Held.By, HeldSince: l.Held.Since,
			})
		}
		all = append(all, is)
	}
	return all
}

func describeKeys(keys []Key) (all []stats.KeyOverview) {
	for _, k := range keys {
		all = append(all, stats.KeyOverview{
			Kind: k.Kind, Key: k.Key, Waiting: k.Waiting.Messages, Oldest: k.Waiting.Oldest, Attempts: k.Attempts,
			MessageID: k.MessageID, FailingSince: k.FailingSince, RetryAt: k.RetryAt, LastError: k.LastError,
		})
	}
	return all
}

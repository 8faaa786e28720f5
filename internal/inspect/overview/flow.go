package overview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/internal/wire"
)

// Listed is how many lanes, long keys and failing keys an overview lists for each kind.
const Listed = 10

// Bottleneck names the limit that holds messages back. cluster.Bottleneck documents the values.
type Bottleneck string

// The bottlenecks.
const (
	KindRate        Bottleneck = "kind-rate"
	LaneRate        Bottleneck = "lane-rate"
	LaneConcurrency Bottleneck = "lane-concurrency"
	ClusterLimit    Bottleneck = "cluster-limit"
	Slots           Bottleneck = "slots"
	PerLane         Bottleneck = "per-lane"
	Backoff         Bottleneck = "backoff"
)

// Hold says which limit holds messages back, and since when. It is zero if none does.
type Hold struct {
	By    Bottleneck
	Since time.Time
}

// Next returns the hold after the bottleneck has become by, which is empty if messages are no longer held back. Limits
// often take turns, such as a rate and a concurrency, so only the end of the hold resets its start.
func (h Hold) Next(by Bottleneck, now time.Time) Hold {
	switch {
	case by == "":
		return Hold{}
	case h.By == "":
		return Hold{by, now}
	}
	return Hold{by, h.Since}
}

// Flow is the state of a kind's flow control. cluster.FlowOverview documents the fields.
type Flow struct {
	Kind, Dispatcher   string
	Rate, ClusterLimit int
	Per                time.Duration
	Waiting            Waiting
	Running, Lanes     int
	Held               Hold
	Largest            []Lane
	Unlimited          []string
	// NewestAssigned is when the newest message was stored that the dispatcher of lanes has assigned to a worker.
	NewestAssigned time.Time `json:",omitzero"`
}

// Lane is the state of one lane. cluster.LaneOverview documents the fields.
type Lane struct {
	Lane    string
	Waiting Waiting
	Running int
	Limit   flow.LaneLimit
	Full    bool
	Held    Hold
}

// Key is the state of one key. cluster.KeyOverview documents the fields.
type Key struct {
	Kind, Key             string
	Waiting               Waiting
	Attempts              int
	MessageID, LastError  string
	FailingSince, RetryAt time.Time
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
func combineFlows(work map[string]Waiting, answers map[string]Answer) (all []Flow) {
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
			f.Held = Hold{Slots, f.Waiting.Oldest}
			if f.ClusterLimit <= countActiveSlots(kind, answers) {
				f.Held.By = ClusterLimit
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
			canWait = canWait || isReported
			unstarted -= started
		}
	}
	if canWait && unstarted > 0 && !f.NewestAssigned.IsZero() {
		f.Waiting = f.Waiting.Plus(Waiting{unstarted, f.NewestAssigned})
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

// LaneCounter reads the backlogs in lanes from NATS and returns them by kind, except for the given kinds.
type LaneCounter func(ctx context.Context, except []string) (map[string]Waiting, error)

// countUndispatchedLanes returns the backlogs in lanes that no dispatcher has reported.
func countUndispatchedLanes(ctx context.Context, n Node, answers map[string]Answer) (map[string]Waiting, error) {
	var reported []string
	for _, a := range answers {
		for _, f := range a.Flows {
			reported = append(reported, f.Kind)
		}
	}
	// A canceled context makes the node skip its dispatchers, whose reports are not needed here.
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	if count := n.Report(canceled).UndispatchedLanes; count != nil {
		return count(ctx, reported)
	}
	return nil, nil
}

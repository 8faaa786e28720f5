package dashboard

import (
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/policy/flow"
)

// kindFlow is the flow control of a kind, in the response of GET kinds/{kind}.
type kindFlow struct {
	Dispatcher   string             `json:"dispatcher,omitempty"`
	Rate         int                `json:"rate,omitempty"`
	PerMS        float64            `json:"per_ms,omitempty"`
	ClusterLimit int                `json:"cluster_limit,omitempty"`
	Waiting      int                `json:"waiting"`
	Running      int                `json:"running"`
	Paused       int                `json:"paused,omitempty"`
	Lanes        int                `json:"lanes"`
	HeldBy       cluster.Bottleneck `json:"held_by,omitempty"`
	HeldSince    time.Time          `json:"held_since,omitzero"`
	DrainMS      float64            `json:"drain_ms,omitempty"`
	Largest      []kindLane         `json:"largest"`
	Unlimited    []string           `json:"unlimited,omitempty"`
}

type kindLane struct {
	Lane        *string            `json:"lane,omitempty"` // requires Bodies; empty for the messages without a lane
	Waiting     int                `json:"waiting"`
	Running     int                `json:"running"`
	Oldest      time.Time          `json:"oldest,omitzero"`
	Concurrency int                `json:"concurrency,omitempty"`
	Rate        int                `json:"rate,omitempty"`
	PerMS       float64            `json:"per_ms,omitempty"`
	Weight      int                `json:"weight,omitempty"`
	Full        bool               `json:"full,omitempty"`
	HeldBy      cluster.Bottleneck `json:"held_by,omitempty"`
	HeldSince   time.Time          `json:"held_since,omitzero"`
	DrainMS     float64            `json:"drain_ms,omitempty"`
}

// kindKey is a key with a long queue or a failing first message, in the response of GET kinds/{kind}.
type kindKey struct {
	Waiting      int       `json:"waiting"`
	Oldest       time.Time `json:"oldest,omitzero"`
	Attempts     int       `json:"attempts,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	RetryAt      time.Time `json:"retry_at,omitzero"`

	// These fields require Bodies.
	Key       string `json:"key,omitempty"`
	MessageID string `json:"message_id,omitempty"`
	Error     string `json:"error,omitempty"`
}

// kindFailure says why a kind keeps failing, in the response of GET kinds/{kind}. It requires Bodies.
type kindFailure struct {
	Error     string `json:"error,omitempty"`
	MessageID string `json:"message_id,omitempty"` // unless the kind as a whole is failing
}

func describeLastFailure(o *cluster.Overview, kind string, bodies bool) *kindFailure {
	for _, f := range o.Failures {
		if f.Kind == kind && bodies {
			return &kindFailure{Error: f.LastError, MessageID: f.MessageID}
		}
	}
	return nil
}

// describeFlow returns the flow control of a kind, or nil if it has no limits.
func describeFlow(o *cluster.Overview, kind string, bodies bool) *kindFlow {
	for _, f := range o.Flows {
		if f.Kind != kind {
			continue
		}
		out := &kindFlow{
			Dispatcher: f.Dispatcher, Rate: f.Rate, PerMS: toMillis(f.Per), ClusterLimit: f.ClusterLimit,
			Waiting: f.Waiting, Running: f.Running, Lanes: f.Lanes, HeldBy: f.HeldBy, HeldSince: f.HeldSince.UTC(),
			Largest: []kindLane{}, Unlimited: f.Unlimited, Paused: f.Paused,
		}
		if f.HeldBy == cluster.BottleneckKindRate {
			out.DrainMS = toMillis(flow.TimeToDrain(f.Waiting, f.Rate, f.Per))
		}
		for _, l := range f.Largest {
			lane := kindLane{
				Waiting: l.Waiting, Running: l.Running, Oldest: l.Oldest.UTC(), Concurrency: l.Limit.Concurrency,
				Rate: l.Limit.Rate, PerMS: toMillis(l.Limit.Per), Weight: l.Limit.Weight, Full: l.Full,
				HeldBy: l.HeldBy, HeldSince: l.HeldSince.UTC(),
			}
			if l.HeldBy == cluster.BottleneckLaneRate {
				lane.DrainMS = toMillis(flow.TimeToDrain(l.Waiting, l.Limit.Rate, l.Limit.Per))
			}
			if bodies {
				lane.Lane = &l.Lane
			}
			out.Largest = append(out.Largest, lane)
		}
		return out
	}
	return nil
}

func describeKeys(o *cluster.Overview, kind string, bodies bool) (keys []kindKey) {
	for _, k := range o.Keys {
		if k.Kind != kind {
			continue
		}
		key := kindKey{
			Waiting: k.Waiting, Oldest: k.Oldest.UTC(), Attempts: k.Attempts,
			FailingSince: k.FailingSince.UTC(), RetryAt: k.RetryAt.UTC(),
		}
		if bodies {
			key.Key, key.MessageID, key.Error = k.Key, k.MessageID, k.LastError
		}
		keys = append(keys, key)
	}
	return keys
}

package stats

import "time"

// Bottleneck names the limit that holds messages back. It is empty if none does.
type Bottleneck string

// The limits that can hold messages back.
const (
	// BottleneckKindRate is the cluster.RateLimit of the kind.
	BottleneckKindRate Bottleneck = "kind-rate"
	// BottleneckLaneRate is the LaneLimit.Rate of a lane.
	BottleneckLaneRate Bottleneck = "lane-rate"
	// BottleneckLaneConcurrency is the LaneLimit.Concurrency of a lane.
	BottleneckLaneConcurrency Bottleneck = "lane-concurrency"
	// BottleneckLanePaused means that LaneLimit.Paused is set for a lane.
	BottleneckLanePaused Bottleneck = "lane-paused"
	// BottleneckClusterLimit is the cluster.ClusterLimit of the kind.
	BottleneckClusterLimit Bottleneck = "cluster-limit"
	// BottleneckSharedLimit means that the cluster.SharedLimit of the kind is full on every node. Raise it or the kind's cluster.Weight.
	BottleneckSharedLimit Bottleneck = "shared-limit"
	// BottleneckSlots means that all handler slots are busy or paused. Raise cluster.Concurrency, or add nodes.
	BottleneckSlots Bottleneck = "slots"
	// BottleneckPerLane means that the function of cluster.PerLane has not returned a valid limit for a lane yet.
	BottleneckPerLane Bottleneck = "per-lane"
	// BottleneckBackoff means that a subscription starts no new events, because 5,000 are snoozed or waiting for a retry.
	BottleneckBackoff Bottleneck = "backoff"
)

// FlowOverview is the state of the flow control of a kind that has cluster.RateLimit, cluster.PerLane or cluster.ClusterLimit. The kind
// may be that of a subscription, which has no lanes. Any other kind is listed while [BottleneckBackoff] or
// [BottleneckSharedLimit] holds it back.
type FlowOverview struct {
	// Kind is the name of the kind.
	Kind string
	// Dispatcher is the ID of the node that enforces the limits. It is empty for a work queue with only a ClusterLimit,
	// which NATS enforces.
	Dispatcher string
	// Rate and Per are the arguments of RateLimit, and are zero without one.
	Rate int
	Per  time.Duration
	// ClusterLimit is the argument of ClusterLimit, and is zero without one.
	ClusterLimit int
	// Waiting and Running count the messages that the limits cover. Those that are waiting for a retry are excluded.
	Waiting, Running int
	// Paused counts the messages that wait in paused lanes. They are part of neither Waiting nor the backlog of the kind.
	Paused int
	// Lanes is the number of lanes that have waiting or running messages.
	Lanes int
	// HeldBy is the limit of the kind that holds messages back or, if there is none, that of the largest lane that is held
	// back. HeldSince is since when any limit has done so without interruption, at most since the dispatcher started. Without a
	// dispatcher, it is when the oldest waiting message was stored.
	HeldBy    Bottleneck
	HeldSince time.Time
	// Largest lists up to 10 lanes with the most waiting messages, largest first.
	Largest []LaneOverview
	// Unlimited lists the nodes that handle the kind without RateLimit and PerLane although others have them, for example
	// during a rolling update. Their share of the work queue bypasses the lanes.
	Unlimited []string
}

// LaneOverview is the state of one lane of a kind.
type LaneOverview struct {
	// Lane is the name of the lane. It is empty for the messages to Any.
	Lane string
	// Waiting and Running count the lane's messages.
	Waiting, Running int
	// Oldest is when the oldest waiting message entered the lane. It is zero if there is none.
	Oldest time.Time
	// Limit is the latest valid result of the function of PerLane.
	Limit LaneLimit
	// Full reports that the lane has reached Limit.MaxBacklog, so that sends to it fail.
	Full bool
	// HeldBy is the limit that holds the lane's next message back, and HeldSince is since when any limit has done so.
	HeldBy    Bottleneck
	HeldSince time.Time
}

// KeyOverview is the state of a cluster.Key that has a long queue or whose first message is failing.
type KeyOverview struct {
	// Kind is the kind of the key's first message.
	Kind string
	// Key is the key, truncated to 512 bytes.
	Key string
	// Waiting is the number of unfinished messages of the key, including the first, which may be running.
	Waiting int
	// Oldest is when the first message was stored.
	Oldest time.Time
	// Attempts is how often the first message has failed. If it is 0, the remaining fields are zero too.
	Attempts int
	// MessageID is the ID of the first message. After the key's dispatcher has changed, MessageID and LastError are empty
	// until the next attempt fails.
	MessageID string
	// FailingSince is when the first attempt failed, or when the key's dispatcher took over if that is later.
	FailingSince time.Time
	// RetryAt is when the next attempt is due. It is zero if that attempt is due or running.
	RetryAt time.Time
	// LastError is the text of the latest error, truncated to 512 bytes. It may quote message contents, so it is omitted
	// from JSON.
	LastError string `json:"-"`
}

// LaneLimit holds the limits of one lane of a kind in the whole cluster; see cluster.PerLane. The zero LaneLimit has no limits
// and the weight 1.
//
// A lane with a Concurrency of 1 runs one message at a time, but in no guaranteed order. Unlike a key, it is not blocked
// by a failing message.
type LaneLimit struct {
	// Concurrency is how many handlers of the lane may run concurrently. A message that is waiting for a retry does not
	// count. Default: no limit.
	Concurrency int
	// Rate is how many handlers of the lane may start in each Per, evenly spaced. Retries count. Default: no limit.
	Rate int
	// Per is the period of Rate. Default: one second.
	Per time.Duration
	// Burst is the size of the token bucket: how many handlers may start together after the lane has been idle. It has no
	// effect without Rate. Default: 1.
	Burst int
	// Weight is the lane's share of the handler slots and of the kind's RateLimit while other lanes compete for them. A
	// lane with the weight 10 gets ten times the share of one with the weight 1. Weights are per lane, so 1,000 lanes
	// with the weight 1 together outweigh one lane with the weight 100. Default: 1.
	Weight int
	// MaxBacklog is the number of waiting messages at which sends to the lane fail with ErrFull. It is a soft limit:
	// senders notice within about half a second, and only while a worker is running. Retries, delayed messages and
	// messages that are already in an outbox are never refused. Default: no limit.
	MaxBacklog int
	// Paused keeps the lane's messages from starting, including retries and jobs that resume. A change takes effect within
	// about a second, and running handlers finish. The messages wait in NATS and do not expire, and sends succeed up to
	// MaxBacklog. They count as FlowOverview.Paused and not as a backlog of the kind, so they cause no alert.
	//
	// Any node of the kind may be the one that calls the function of PerLane, so all of them must know of the pause. If only
	// handlers without RateLimit and PerLane remain, the messages run after about a minute, and a node logs an error.
	Paused bool
}

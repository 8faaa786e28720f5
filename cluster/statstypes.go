package cluster

import "github.com/catga/catga-go/routing/stats"

// What operators read is declared in package stats, which documents the fields.
type (
	// Overview is a snapshot of the workload of the whole cluster: see [stats.Overview].
	Overview = stats.Overview
	// KindOverview is the workload of one kind across all nodes: see [stats.KindOverview].
	KindOverview = stats.KindOverview
	// FlowOverview is the state of the flow control of a kind: see [stats.FlowOverview].
	FlowOverview = stats.FlowOverview
	// LaneOverview is the state of one lane: see [stats.LaneOverview].
	LaneOverview = stats.LaneOverview
	// Bottleneck names the limit that holds messages back: see [stats.Bottleneck].
	Bottleneck = stats.Bottleneck
	// KeyOverview is the state of a key that has a long queue or is failing: see [stats.KeyOverview].
	KeyOverview = stats.KeyOverview
	// FailureOverview describes failures that are more than ordinary retries: see [stats.FailureOverview].
	FailureOverview = stats.FailureOverview
	// SubscriptionOverview is the state of one subscription of a consumer group: see [stats.SubscriptionOverview].
	SubscriptionOverview = stats.SubscriptionOverview
	// SpreadOverview describes the tasks of one [Spread]: see [stats.SpreadOverview].
	SpreadOverview = stats.SpreadOverview
	// FailingElection is an election whose function of [Lead] keeps failing: see [stats.FailingElection].
	FailingElection = stats.FailingElection
	// PausedKind is a kind that [Node.PauseKind] has paused: see [stats.PausedKind].
	PausedKind = stats.PausedKind
	// Report holds the statistics that one node reports about itself: see [stats.Report].
	Report = stats.Report
	// KindStats holds the handler statistics of one node for one kind: see [stats.KindStats].
	KindStats = stats.KindStats
	// Histogram counts the durations of handlers: see [stats.Histogram].
	Histogram = stats.Histogram
	// Point is the activity of one node for one kind during one [HistoryStep]: see [stats.Point].
	Point = stats.Point
	// JobStats counts the outcomes of the jobs of one kind: see [stats.JobStats].
	JobStats = stats.JobStats
	// JobIncident is a problem with the jobs of one kind: see [stats.JobIncident].
	JobIncident = stats.JobIncident
	// QueuedMessage is a durable message whose handler is not running: see [stats.QueuedMessage].
	QueuedMessage = stats.QueuedMessage
	// QueuedState says why a message is waiting: see [stats.QueuedState].
	QueuedState = stats.QueuedState
	// QueuedFilter selects queued messages: see [stats.QueuedFilter].
	QueuedFilter = stats.QueuedFilter
	// QueuedProgress reports how far a search has come: see [stats.QueuedProgress].
	QueuedProgress = stats.QueuedProgress
	// DeadLetter is a message that could not be handled, together with the reason: see [stats.DeadLetter].
	DeadLetter = stats.DeadLetter
	// DeadFilter selects dead letters: see [stats.DeadFilter].
	DeadFilter = stats.DeadFilter
	// DeadGroup summarizes the dead letters of one kind that failed for the same reason: see [stats.DeadGroup].
	DeadGroup = stats.DeadGroup
)

// The limits that can hold messages back: see [stats.Bottleneck].
const (
	BottleneckKindRate        = stats.BottleneckKindRate
	BottleneckLaneRate        = stats.BottleneckLaneRate
	BottleneckLaneConcurrency = stats.BottleneckLaneConcurrency
	BottleneckLanePaused      = stats.BottleneckLanePaused
	BottleneckClusterLimit    = stats.BottleneckClusterLimit
	BottleneckSharedLimit     = stats.BottleneckSharedLimit
	BottleneckSlots           = stats.BottleneckSlots
	BottleneckPerLane         = stats.BottleneckPerLane
	BottleneckBackoff         = stats.BottleneckBackoff
)

// The states of a queued message: see [stats.QueuedState].
const (
	QueuedReady    = stats.QueuedReady
	QueuedDelayed  = stats.QueuedDelayed
	QueuedRetrying = stats.QueuedRetrying
)

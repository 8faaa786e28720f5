package stats

import "time"

// Overview is a snapshot of the workload of the whole cluster, as returned by Node.Overview.
type Overview struct {
	// Kinds has an entry for every kind that a member handles or that has a backlog, sorted by name.
	Kinds []KindOverview
	// Flows has an entry for every kind that a member handles with RateLimit, PerLane or ClusterLimit, sorted by name.
	Flows []FlowOverview
	// Keys lists, for each kind, up to 10 keys with the longest queues and up to 10 more whose first message is failing.
	// It is sorted by kind, and then by the length of the queue, longest first.
	Keys []KeyOverview
	// Failures has an entry for every kind that keeps failing, or that has a message which does, sorted by kind.
	Failures []FailureOverview `json:",omitempty"`
	// JobIncidents lists the problems with jobs that the failures of handlers do not show, sorted by kind.
	JobIncidents []JobIncident `json:",omitempty"`
	// Mail is the number of unstarted messages in each node's mailbox, by node ID.
	Mail map[string]int
	// OldestMail is when the oldest of those messages was stored, by node ID.
	OldestMail map[string]time.Time `json:",omitempty"`
	// Broadcasts is the number of broadcasts that a node has received and not started, by node ID.
	Broadcasts map[string]int `json:",omitempty"`
	// StorageFullSince is since when NATS has been refusing the writes of a member because the account, the server or its
	// disk has no storage left. It is zero again 45 s after the last refusal.
	StorageFullSince time.Time `json:",omitzero"`
	// FailingServers holds the error of each embedded NATS server that has stopped writing, by the server's name. A member
	// knows that only of the server in its own process.
	FailingServers map[string]string `json:",omitempty"`
	// MissingStreams lists the streams of the state stores that a member has tried to use in the last 45 s, and that did not
	// exist any more. It is sorted.
	MissingStreams []string `json:",omitempty"`
	// Reports holds the reports of the members that responded, sorted by node ID.
	Reports []Report
	// Silent holds the error for each member that did not respond, by node ID. Such a member is hung or does not use
	// this library.
	Silent map[string]error
	// Starved holds for how much of the last 30 s a member's process was paused or got no CPU, by node ID. It has only the
	// members for which that was at least 6 s, in at least three pauses.
	Starved map[string]time.Duration `json:",omitempty"`
	// Unreachable maps the ID of a member to the sorted IDs of the running members that it has been unable to reach for several
	// seconds. The usual cause is a broken route between their NATS servers. Each member checks only the three that it monitors.
	Unreachable map[string][]string `json:",omitempty"`
	// PausedKinds lists the kinds that Node.PauseKind has paused, sorted by name.
	PausedKinds []PausedKind
	// Subscriptions has an entry for every subscription of every consumer group, sorted by kind.
	Subscriptions []SubscriptionOverview `json:",omitempty"`
	// Spreads has an entry for every Spread in which a member takes part, sorted by name.
	Spreads []SpreadOverview `json:",omitempty"`
	// FailingElections lists the elections whose leader function keeps failing, sorted by name.
	FailingElections []FailingElection `json:",omitempty"`
}

// FailingElection is an election whose function of cluster.Lead has failed 3 times in a row on a node, and has neither run nor
// waited for 30 s since.
type FailingElection struct {
	// Name is the name of the election, and Node is one of the nodes on which it fails.
	Name, Node string
	// LastError is the latest error there, truncated to 512 bytes. It may quote customer data, so it is omitted from JSON.
	LastError string `json:"-"`
}

// FailureOverview describes failures that are more than ordinary retries. It has one of two forms.
//
// If Widespread is true, over 75 % of the attempts on one or more nodes have failed for at least 30 s, with at least 10
// failures of several messages. For calls, a handler's error counts only with a code of 500 or more, which is the default,
// and it is enough that over 10 % of the requests cannot be decoded.
//
// Otherwise it describes the message, event or job that has been failing for the longest time, once that has failed 3 times
// and for 45 s, or 5 times and for 20 s.
type FailureOverview struct {
	// Kind is the name of the kind, which may be that of a subscription.
	Kind string
	// Widespread reports that the kind as a whole is failing.
	Widespread bool
	// Since is when the first of these attempts failed. A restart of a node resets it for a widespread failure, and a
	// change of the dispatcher does so for a keyed message or an event.
	Since time.Time
	// Failed and Succeeded count the attempts since then: those on Nodes, or those of the message.
	Failed, Succeeded int
	// Nodes lists the nodes on which the failure is widespread, sorted by ID.
	Nodes []string
	// MessageID is the ID of the message unless Widespread is true. It is truncated to 512 bytes.
	MessageID string
	// LastError is the text of the latest error, truncated to 512 bytes. It is empty if no running node remembers it. It
	// may quote message contents, so it is omitted from JSON.
	LastError string `json:"-"`
	// JobID identifies one of the failing jobs if the kind is handled as jobs.
	JobID string `json:",omitempty"`
}

// Report holds the statistics that one node reports about itself.
type Report struct {
	// Node is the ID of the node.
	Node string
	// Kinds holds the statistics of each kind. LastError is omitted, because it may quote message contents.
	Kinds []KindStats
	// TookOver counts the messages that failed over to this node, by the ID of the lost node.
	TookOver map[string]int
	// Leads lists the elections in which the node is a candidate, whether or not it is the current leader.
	Leads []string
	// Jobs holds the outcomes of jobs that the node has counted, sorted by kind.
	Jobs []JobStats `json:",omitempty"`
}

// KindOverview holds the statistics of one kind across all nodes.
type KindOverview struct {
	Kind     string
	Waiting  int       // The backlog: messages in the work queue, lanes and keys that are due and have not started.
	Oldest   time.Time // When the oldest of them was stored; zero without a backlog.
	Running  int       // Running handlers, including those of calls.
	Places   int       // Handler slots for the work queue.
	Retrying int       // Failed messages that are waiting for their retry.
	Dead     int       // Dead letters.
	Nodes    int       // Members that handle the kind and replied.
	Paused   int       // How many of those members have paused it.
}

// PausedKind is a kind that Node.PauseKind has paused.
type PausedKind struct {
	Kind string
	// Since is when the pause began, by the clock of the NATS server.
	Since time.Time
	// Unconfirmed lists the members that handle the kind and may not honor the pause, because they did not
	// respond within a second.
	Unconfirmed []string
}

// SpreadOverview describes the tasks of one cluster.Spread on the members that responded.
type SpreadOverview struct {
	// Name is the name of the Spread.
	Name string
	// Keys is the length of the longest list.
	Keys int
	// Listed is the length of each node's list, and Running is the number of its running tasks, by node ID. A node
	// appears from its first Set.
	Listed, Running map[string]int
	// ListsDiffer reports that the nodes have had no list in common for 30 s, so some keys may run nowhere. The
	// assignments of Tasks.Assign count as part of a list.
	ListsDiffer bool
	// Blocked counts the tasks that have been waiting for their lock for 30 s, normally because the previous run ignores
	// its context. BlockedKey is one of their keys.
	Blocked    int
	BlockedKey string `json:",omitempty"`
	// Failing counts the tasks that have failed 3 times in a row, and have not run for 30 s since. FailingKey is one of
	// their keys, and FailingNode is its owner.
	Failing     int
	FailingKey  string `json:",omitempty"`
	FailingNode string `json:",omitempty"`
	// LastError is the latest error of that task, truncated to 512 bytes. It may quote application data, so it is omitted
	// from JSON.
	LastError string `json:"-"`
}

// SubscriptionOverview is the state of one subscription of a consumer group. It is read from NATS, so it also covers a
// group that is down. For a running group, it is about 100 ms old.
type SubscriptionOverview struct {
	// Group is the name of the consumer group.
	Group string
	// Pattern is the kind of the events or the pattern of SubscribeRaw. For a foreign stream, it is Source.Subject.
	Pattern string
	// Stream is the name of the foreign stream, or empty for the cluster's own events.
	Stream string
	// Kind is the name by which pauses, dead letters and statistics know the subscription: billing.on.order.paid.
	Kind string
	// Nodes is the number of members that have the subscription and responded, and Paused how many of those have paused
	// it.
	Nodes, Paused int
	// Lag is the number of events that are not handled yet, including those that are running or waiting for a retry.
	Lag int
	// Oldest is when the oldest of them was stored. It is zero without a lag.
	Oldest time.Time
	// Expires is when the age limit of the stream removes that event. It is zero without a lag or an age limit.
	Expires time.Time
	// HeadroomBytes estimates how many bytes can be published until the stream is full behind that event. Publishers then
	// wait, unless the subscription has had no node for an hour or reads a foreign stream: in those cases, the event is
	// lost. It is -1 without a lag or a size limit.
	HeadroomBytes int64
	// RetentionUsed is the fraction of the nearer limit that this event has used up, from 0 to 1.
	RetentionUsed float64
	// Lost is the number of events that were removed before they were handled, since the subscription began. The kind
	// of an event that was never read is unknown, so Lost is an upper bound if the stream has other kinds too.
	Lost int
	// LostAt is the time of the latest loss, or zero.
	LostAt time.Time
	// Err says why the lag is unknown, usually for lack of a permission. If not even the group's subscriptions could be
	// read, one entry stands for all of them, and its Kind is the name of the group.
	Err error `json:"-"`
}

// AtRisk reports whether the oldest unhandled event has used up half of its retention, by age or by size.
func (s SubscriptionOverview) AtRisk() bool { return s.RetentionUsed >= RiskThreshold }

// RiskThreshold is the SubscriptionOverview.RetentionUsed from which on a subscription is at risk of losing events.
const RiskThreshold = 0.5

//go:build long

package story

import (
	"math"
	"regexp"
)

// circumstances is a set of things that happen during a step.
type circumstances int

const (
	always circumstances = 1 << iota
	allStart
	copyStops
	copyCrashes
	leaderResigns
	natsFails     // A server stops, or streams elect new leaders.
	machineStalls // The service has measured that it got no CPU time.
)

// A race is an observation whose count depends on timing, but only under certain circumstances.
type race struct {
	during  circumstances // any one of them suffices
	pattern *regexp.Regexp
	atMost  int // the largest difference in one step that the race can explain
	reason  string
}

// races must name each observation. Read the events of both weeks before you add one.
var races = []race{
	// Leaders and tasks
	{
		during:  copyStops,
		pattern: startsWith(`leader (started|canceled: the node is leaving)`),
		atMost:  2,
		reason:  "any candidate can win, so a rolling update stops the leader one to three times",
	},
	{
		during:  allStart | copyStops | leaderResigns,
		pattern: startsWith(`holder changed`),
		atMost:  12,
		reason:  "any candidate can win, and a watcher can skip the moment without a leader",
	},
	{
		during:  allStart | natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`task (started|canceled on \S+ the key has moved)`),
		atMost:  24,
		reason:  "tasks pass through other nodes while their owner has not joined yet or does not respond",
	},

	// Watches
	{
		during:  copyStops,
		pattern: startsWith(`member Updated \S+ leaving`),
		atMost:  3,
		reason:  "a watcher can skip the state before Left, and that of the leaving node races with its own cancellation",
	},
	{
		during:  natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`member Updated \S+ online`),
		atMost:  12,
		reason:  "a node is unready for as long as it does not answer probes",
	},
	{
		during:  copyStops | natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`session Updated`),
		atMost:  12,
		reason:  "entries are unready while their node leaves or is silent, and a watcher can skip that state",
	},

	// Connections and servers
	{
		during:  natsFails,
		pattern: startsWith(`reconnecting`),
		atMost:  math.MaxInt,
		reason:  "each attempt counts, for as long as the server is down",
	},
	{
		during:  machineStalls,
		pattern: startsWith(`WARN this process was paused or starved`),
		atMost:  6,
		reason:  "the service has measured the same pause",
	},
	{
		during:  natsFails,
		pattern: startsWith(`WARN NATS reports an error: .*(broken pipe|connection reset|closed pipe|EOF)`),
		atMost:  3,
		reason:  "a stopping server can close a connection during a write or a reconnect",
	},
	{
		during:  allStart | natsFails,
		pattern: startsWith(`WARN (NATS is not ready; retrying|JetStream is not ready)`),
		atMost:  math.MaxInt,
		reason:  "a copy can start during an election, and warns periodically until that is over",
	},
	{
		during:  natsFails,
		pattern: startsWith(`WARN the connection to NATS is lost; the membership view may be stale`),
		atMost:  3,
		reason:  "only a slow restart of the server counts as an outage",
	},
	{
		during:  natsFails | machineStalls,
		pattern: startsWith(`WARN nats-server: JetStream cluster .* has NO quorum`),
		atMost:  2,
		reason:  "a Raft group warns if a split vote makes it repeat its election",
	},
	{
		during:  always,
		pattern: startsWith(`WARN nats-server: .*(took too long|Readloop processing time|snapshot took)`),
		atMost:  1,
		reason:  "nats-server times its own work, which a busy disk delays without stalling the service",
	},
	{
		during:  allStart | machineStalls,
		pattern: startsWith(`WARN cannot adjust the retention of scheduled ticks; retrying`),
		atMost:  3,
		reason:  "the request times out while slow servers create the streams",
	},
	{
		during:  copyCrashes | machineStalls,
		pattern: startsWith(`WARN member is unresponsive; its messages fail over`),
		atMost:  3,
		reason:  "an election can delay the proof of an exit, and a stalled node does not answer probes",
	},
	{
		during:  copyCrashes,
		pattern: startsWith(`([\w.-]+: )?WARN cannot (release the .*messages of a dead node|(scan for|move) orphaned messages)`),
		atMost:  2,
		reason:  "the recovery times out if the server of the dead node led a stream, and its election is repeated",
	},

	// Findings
	{
		during:  always,
		pattern: startsWith(`(interim )?finding (callers_failing \w+ unheard|jobs_failing \w+ saga|kind_failing \w+ (poison|retry))`),
		atMost:  1,
		reason:  "these operations fail on purpose, and the finding depends on how long a process has seen them fail",
	},
	{
		during:  copyCrashes | machineStalls,
		pattern: startsWith(`interim finding (nats_away|timed_out|server_(down|stalled|lagging)|stream_(degraded|unavailable)|jetstream_stopped)`),
		atMost:  3,
		reason:  "the elections after a crash may be unfinished, and a server counts as down after 10 s",
	},
	{
		during:  natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`interim finding (kind|mailbox)_behind`),
		atMost:  9,
		reason:  "a backlog counts after 10 s, which an election or a redelivery can take",
	},
	{
		during:  machineStalls,
		pattern: startsWith(`interim finding (node_silent|node_starved|no_nodes)`),
		atMost:  2,
		reason:  "a node that gets no CPU time does not answer",
	},

	// Delivery
	{
		during:  natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`[\w-]+: repeated (attempt|step|undo)`),
		atMost:  9,
		reason:  "delivery is at least once: a failing server loses acks in transit, and a silent node loses its messages",
	},
	{
		during:  copyStops | natsFails | copyCrashes | machineStalls,
		pattern: startsWith(`repeated hook PerLane`),
		atMost:  3,
		reason:  "a new dispatcher asks again for the limit of an unfinished lane",
	},
	{
		during:  natsFails | machineStalls,
		pattern: startsWith(`[\w-]+: error .*(outcome unknown|deadline exceeded|servers do not agree yet)`),
		atMost:  3,
		reason:  "a failing server can lose the reply to a request, and an election can outlast its timeout",
	},
}

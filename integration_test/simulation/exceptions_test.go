package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// exception is a caveat of the manual for which the rules allow. When a seed fails, fix Catga: do not write a new caveat
// in order to quote it here.
type exception struct {
	name     excuse
	page     string // in docs
	sentence string

	// The other fields describe the exceptions for faults, which checker.allows applies. A rule applies any other
	// exception by name, with checker.excuses.
	faults  []program.Verb
	effects effect
	// recovery is how long the effects outlast the fault. With isSudden, it counts from the beginning of the fault.
	recovery duration
	isSudden bool
}

// effect is a set of the things that a fault may do to the work that it touches.
type effect int

const (
	delay      effect = 1 << iota // Work starts late, or a request gets no reply.
	redelivery                    // The result of a run is not stored, or a message is stored twice.
	overlap                       // A node acts on outdated knowledge, or finishes a run beside its successor.
	jobRepair                     // A job waits for the reconciler.
	eviction                      // A node is declared dead.
)

// excuse is the name of an exception.
type excuse string

const (
	allCrashed      excuse = "all-crashed"
	crashLimit      excuse = "crash-limit"
	earlyRemoval    excuse = "early-removal"
	retiredReceiver excuse = "retired-receiver"
	missedBroadcast excuse = "missed-broadcast"
	missedTicks     excuse = "missed-ticks"
	movedMail       excuse = "moved-mail"
	movingMessage   excuse = "moving-message"
	noSubscriber    excuse = "no-subscriber"
	unprovenCrash   excuse = "unproven-crash"
	lostInput       excuse = "lost-input"
)

const (
	maxCrashes      = 8
	allCrashedDelay = 15 * second
	// leaseDelay is how long exclusive work waits for a node that has not proven its exit.
	leaseDelay = 15 * second
	// shortOutage is the longest one that ends no term.
	shortOutage = 8 * second
	// checkpointLag is for how long the result of a run can still be lost.
	checkpointLag = 500 * millisecond
)

var (
	crashes     = []program.Verb{program.Kill}
	linkFaults  = []program.Verb{program.Cut, program.Silence, program.Freeze, program.Hold, program.Trap}
	routeFaults = []program.Verb{program.CutRoutes, program.SplitServers, program.IsolateServer, program.LagServer}
	spaceFaults = []program.Verb{program.FillStream, program.FillAccount}
	// serverFailures can also cut off the clients of a server.
	serverFailures = append([]program.Verb{
		program.CrashServer, program.RestartServer, program.ReplaceServer, program.FillServer, program.HangDisk, program.CutPair,
	}, routeFaults...)
	// serverFaults can cause an election.
	serverFaults = append([]program.Verb{program.StepDown}, serverFailures...)
	// lossyFaults can lose a request, a reply or a delivery.
	lossyFaults = slices.Concat(linkFaults, serverFaults, []program.Verb{program.Restart})
)

var exceptions = []exception{
	{
		name: "crash", page: "guarantees.md",
		sentence: "Its messages, locks and dispatchers fail over. Its calls fail with `ErrUnknown`. " +
			"Its suspended jobs are not affected.",
		faults: crashes, effects: delay | eviction, recovery: 3500 * millisecond,
	},
	{
		name: "crash-repeats", page: "guarantees.md",
		sentence: "That work pauses, and what finished in the last half second can run again.",
		faults:   crashes, effects: redelivery, isSudden: true,
	},
	{
		name: "shutdown", page: "guarantees.md",
		sentence: "`Leave` waits for running handlers and hands the other messages over.",
		faults:   []program.Verb{program.Leave, program.Outage}, effects: delay,
	},
	{
		name: "cut-off", page: "guarantees.md",
		sentence: "| hangs, or is cut off from NATS | up to 6 s | 12 to 15 s |",
		faults:   slices.Concat(linkFaults, routeFaults, []program.Verb{program.CutPair}),
		effects:  delay | redelivery | eviction, recovery: 6 * second,
	},
	{
		name: "cut-off-overlaps", page: "guarantees.md",
		sentence: "If the node is cut off, a message of a work queue or an ordinary job can run elsewhere " +
			"while its first handler continues.",
		faults: linkFaults, effects: overlap, recovery: 6 * second,
	},
	{
		name: "server-fails", page: "guarantees.md",
		sentence: "Streams that it led wait for an election, and recent messages can be redelivered. | 4 to 9 s",
		faults:   serverFailures, effects: delay | redelivery | overlap, recovery: 9 * second,
	},
	{
		name: "server-steps-down", page: "guarantees.md",
		sentence: "Streams that it led wait for an election, and recent messages can be redelivered. | 4 to 9 s",
		faults:   []program.Verb{program.StepDown}, effects: delay | redelivery, recovery: 9 * second,
	},
	{
		name: "nats-down", page: "guarantees.md",
		sentence: "After 8 s, terms can end, and after 12 s, running messages can be redelivered.",
		faults:   []program.Verb{program.Restart}, effects: delay | redelivery | overlap,
		recovery: second, // to reconnect
	},
	{
		name: "lost-delivery", page: "internals/constants.md",
		sentence: "| Ack deadline | 15 s |",
		faults:   lossyFaults, effects: delay, recovery: 15 * second,
	},
	{
		name: "no-space", page: "guarantees.md",
		sentence: "`Send` returns `ErrFull`, and due messages wait. Queued work, `Cancel`, `Delete` and `Drop` continue. " +
			"Events [wait for their subscriptions](events.md#retention-and-lag), and topics evict their oldest messages. | " +
			"Within a minute after there is space",
		faults: spaceFaults, effects: delay, recovery: minute,
	},
	{
		name: "result-refused", page: "guarantees.md",
		sentence: "Delivery is at least once.",
		faults:   spaceFaults, effects: redelivery, recovery: second,
	},
	{
		name: "job-repair", page: "guarantees.md",
		sentence: "After a crash between any two writes, it [continues within two minutes](internals/job-states.md)",
		faults:   slices.Concat(crashes, lossyFaults, spaceFaults), effects: jobRepair, recovery: 2 * minute,
	},
	{
		name: allCrashed, page: "guarantees.md",
		sentence: "| All processes crash. | The backlog waits. | Up to 17 s after one is back |",
	},
	{
		name: crashLimit, page: "messaging.md",
		sentence: "A message that [too many crashes](limits.md#retries) interrupt becomes a dead letter, even with `Forever`. " +
			"A lost connection can count as a crash.",
	},
	{
		name: earlyRemoval, page: "jobs.md",
		sentence: "A finished job is kept until its [retention](limits.md#jobs) is over, unless [its bucket fills up]",
	},
	{
		name: missedBroadcast, page: "guarantees.md",
		sentence: "**A named node misses broadcasts** that expire or are evicted while it is down.",
	},
	{
		name: retiredReceiver, page: "operations.md",
		sentence: "A retired or forgotten node can miss the broadcasts that are sent until it has rejoined.",
	},
	{
		name: missedTicks, page: "messaging.md",
		sentence: "| NATS is down, electing a leader or out of storage. | One message is sent afterwards for all missed ticks.",
	},
	{
		name: movedMail, page: "guarantees.md",
		sentence: "After a crash, finished work can run again",
	},
	{
		name: movingMessage, page: "observability.md",
		sentence: "Neither is a snapshot: a message that moves during the search can be missed or appear twice.",
	},
	{
		name: noSubscriber, page: "events.md",
		sentence: "each group handles the events of a key sequentially, even across kinds, " +
			"as long as each of its subscriptions has a live node.",
	},
	{
		name: unprovenCrash, page: "guarantees.md",
		sentence: "| crashes without that proof, as on a stock nats-server | 1.5 s | 12 to 15 s |",
	},
	{
		name: lostInput, page: "internals/job-states.md",
		sentence: "If its input was not kept, a repeated `Start` resumes it.",
	},
}

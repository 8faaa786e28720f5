package simulation

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var replicaRules = []rule{
	{
		"replicas-disagree", "guarantees.md#sending",
		"An accepted message survives an election, so no replica of a stream has a lower size limit than the others.",
		checkReplicaLimits,
	},
	{
		"survivor-outvoted", "guarantees.md#embedded-servers",
		"If two servers return with empty disks, every stream keeps the data of its third replica.",
		checkDiskLoss,
	},
	{
		"deposed-leader-revived", "guarantees.md#embedded-servers",
		"If a server returns with an empty disk beside a deposed leader, no acknowledged message is lost, and all recover within a minute.",
		checkLaggardLoss,
	},
	{
		"incomplete-replica-leads", "guarantees.md#embedded-servers",
		"If the leader fails while a replica is catching up, and that replica restarts, no acknowledged message is lost or hidden.",
		checkCatchUpLoss,
	},
	{
		"full-server-stalls", "guarantees.md#failures",
		"If one server reaches its storage limit, its queues move to the others.",
		checkFullServerStalls,
	},
	{
		"start-needs-locks", "guarantees.md#failures",
		"Only the streams that a failed server has led wait for an election, so Start does not wait for the locks.",
		checkStartsWithoutLocks,
	},
}

// recordReplicaLimits asks each server for the size limits of its own replicas.
func (w *world) recordReplicaLimits() {
	limits := map[string][]int64{}
	for number := 1; number <= w.Servers; number++ {
		streams, err := w.peers.Peer(number).ListStreams()
		if err != nil {
			logf("server %d: cannot list its streams: %v", number, err)
		}
		for _, stream := range streams {
			limits[stream.Name] = append(limits[stream.Name], stream.Config.MaxBytes)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replicaLimits = limits
}

func checkReplicaLimits(k *checker) {
	for _, name := range slices.Sorted(maps.Keys(k.replicaLimits)) {
		if limits := k.replicaLimits[name]; k.finds(slices.Min(limits) != slices.Max(limits)) {
			k.fail("at rest, the replicas of %s have the size limits %v", name, limits)
		}
	}
}

// hasOnlyFaults reports whether there were faults, and all of one type.
func (k *checker) hasOnlyFaults(verb program.Verb) bool {
	return len(k.windows) > 0 && !slices.ContainsFunc(k.windows, func(w window) bool { return w.verb != verb })
}

// fullServerDelay is the documented recovery time, and one ack deadline for a delivery that the move has lost.
const fullServerDelay = 20*second + 15*second

func checkFullServerStalls(k *checker) {
	pauses := func(op program.Op) bool {
		return op.Do == program.Pause || op.Do == program.PauseNode || op.Do == program.Abort
	}
	if !k.hasOnlyFaults(program.FillServer) || slices.ContainsFunc(k.Ops, pauses) {
		return
	}
	for _, c := range k.findAccepted(is(program.Send), withKind(program.MsgPlain)) {
		first := k.findRun(func(r *run) bool { return r.ID == c.ID })
		if first == nil || c.Key != "" || c.After > 0 {
			continue
		}
		deadline := c.end.at + fullServerDelay + k.grace()
		mayLackSlot := k.anyRunOrReplay(func(r *run) bool { return r.begin.at < deadline && r.end.at > c.end.at })
		if k.finds(first.begin.at > deadline && !mayLackSlot) {
			k.fail("%s was sent at %v, and has waited for idle nodes until %v", c.ID, c.end.at, first.begin.at)
		}
	}
}

func checkStartsWithoutLocks(k *checker) {
	hitsMore := func(op program.Op) bool {
		return op.Do == program.Trap && (op.On != program.LockInfo || op.Effect != program.LoseRequest)
	}
	if !k.hasOnlyFaults(program.Trap) || slices.ContainsFunc(k.Ops, hitsMore) {
		return
	}
	for _, c := range k.findCalls(is(program.Start)) {
		if took := c.end.at - c.begin.at; k.finds(took > second+k.grace()) {
			k.fail("the start of %s has taken %v, although only the bucket of locks was unavailable", c.ID, took)
		}
	}
}

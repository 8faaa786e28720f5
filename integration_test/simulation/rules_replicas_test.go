package simulation

import (
	"maps"
	"slices"
)

var replicaRules = []rule{
	{
		"replicas-disagree", "guarantees.md#sending",
		"An accepted message survives an election, so no replica of a stream has a lower size limit than the others.",
		checkReplicaLimits,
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

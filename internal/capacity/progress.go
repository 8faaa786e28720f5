package capacity

import (
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/replicas"
)

// This file compares successive descriptions of a stream. In a single one, a follower that stores nothing, such as a former
// leader that is rolling back its log, looks like the slowest one under load. The file has no clock and does no I/O.

const (
	// stuckSamples is how many descriptions must agree. With recheckDelay between them, they fit into readTimeout.
	stuckSamples = 3
	// writesInFlight is a lag that is too common to justify that delay.
	writesInFlight = 10
)

// needsRecheck reports whether another description could change the verdict on a follower.
func needsRecheck(samples []*jetstream.StreamInfo) bool {
	if len(samples) == 1 && replicas.OfStream(samples[0]).Any(replicas.Follower.MayRecoverMomentarily) {
		return true
	}
	return len(samples) < stuckSamples && len(listStuck(samples)) > 0
}

// listStuck returns the followers that answer and are behind, and have stored nothing from the first sample to the last.
func listStuck(samples []*jetstream.StreamInfo) []string {
	first, last := samples[0], samples[len(samples)-1]
	written := last.State.LastSeq - min(first.State.LastSeq, last.State.LastSeq)
	return replicas.OfStream(first).Names(func(before replicas.Follower) bool {
		isBehind := before.Lag > writesInFlight && !before.Offline && !before.IsUnreachable()
		return isBehind && slices.ContainsFunc(replicas.OfStream(last).Followers, func(after replicas.Follower) bool {
			return after.Name == before.Name && after.Lag >= before.Lag+written
		})
	})
}

func newReading(s Stream, samples []*jetstream.StreamInfo) reading {
	r := reading{Stream: s, info: samples[len(samples)-1]}
	if len(samples) >= stuckSamples {
		r.stuck = listStuck(samples)
	}
	return r
}

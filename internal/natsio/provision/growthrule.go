package provision

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// This file decides when a stream grows, and by how much. It has no clock and does no I/O.

// These are levels of a stream, in parts of the size from which it refuses messages.
const (
	allParts    = 40
	dueParts    = 30 // It grows.
	lateParts   = 31 // It has normally grown by then.
	stuckParts  = 32 // The findings report it.
	urgentParts = 35 // Writers wait until it has grown, if they have the time.
	fullParts   = 38 // All writers wait.
)

const (
	// A stream that grows leaves a part of its new size free, and at least leastSpare. Missing streams and other clusters
	// start from that, and can grow into most of it, because they are smaller.
	spareFraction = 8
	leastSpare    = 48 << 20
	// A step that is larger than needed must leave this many such steps for the other streams.
	generousSteps = 16
	// smallestStepFraction is the inverse of the least part by which a stream grows.
	smallestStepFraction = 64
)

// setAutomaticSize gives a stream a size from which it may grow to target. It modifies the metadata.
func setAutomaticSize(c *jetstream.StreamConfig, size, target int64) {
	c.MaxBytes = size
	if size < target {
		c.Metadata[wire.MetadataAutomaticSize] = fmt.Sprintf("%d/%d", size, target)
	} else {
		delete(c.Metadata, wire.MetadataAutomaticSize)
	}
}

// recordStep adds the time of a step to an automatic size, so that new nodes know it.
func recordStep(c *jetstream.StreamConfig, at time.Time) {
	if sizes, ok := c.Metadata[wire.MetadataAutomaticSize]; ok {
		c.Metadata[wire.MetadataAutomaticSize] = sizes + " " + at.UTC().Format(time.RFC3339Nano)
	}
}

// lastStep returns when a stream has last grown, by the clock of NATS, or the zero time.
func lastStep(c jetstream.StreamConfig) time.Time {
	_, text, _ := strings.Cut(c.Metadata[wire.MetadataAutomaticSize], " ")
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// listFixedStreams returns the streams that keep their first size, because they remove old messages when they are full. NATS
// replicates a size apart from the messages, so a replica that lags behind a step would evict what the others keep. The stream
// of events belongs here even if it refuses writes, because its publishers then purge it.
func listFixedStreams() []wire.Stream {
	return []wire.Stream{wire.Later, wire.Topics, wire.Events, wire.Waits}
}

// keepsFirstSize reports whether a stream is one of listFixedStreams.
func keepsFirstSize(name string) bool {
	_, layout, isInLayout := wire.ParseStream(name)
	return isInLayout && slices.Contains(listFixedStreams(), layout.Stream)
}

// automaticTarget returns the default size that the metadata of a stream names, or 0 if the stream has reached that or somebody
// has chosen its size.
func automaticTarget(c jetstream.StreamConfig) int64 {
	size, target := parseSizes(c.Metadata[wire.MetadataAutomaticSize])
	if size != NominalLimit(c.MaxBytes, c.Metadata) || target <= c.MaxBytes {
		return 0
	}
	return target
}

// growthTarget returns the size to which a stream may grow, or 0.
func growthTarget(c jetstream.StreamConfig) int64 {
	if keepsFirstSize(c.Name) {
		return 0
	}
	return automaticTarget(c)
}

// MayGrow reports whether the writers of a stream enlarge it as it fills.
func MayGrow(c jetstream.StreamConfig) bool { return growthTarget(c) > 0 }

// ExpectedLimit is like [NominalLimit], but returns the final size of a stream that grows, unless it is overdue for that.
func ExpectedLimit(info *jetstream.StreamInfo) int64 {
	target := growthTarget(info.Config)
	if target > 0 && int64(info.State.Bytes) <= level(info.Config, stuckParts) {
		return target
	}
	return NominalLimit(info.Config.MaxBytes, info.Config.Metadata)
}

// level returns the bytes that a stream holds at one of the levels above.
func level(c jetstream.StreamConfig, parts int64) int64 {
	return NominalLimit(c.MaxBytes, c.Metadata) / allParts * parts
}

// step is a new size, which a stream may get only if spare bytes remain free.
type step struct{ size, spare int64 }

// listSteps returns the sizes to try for a stream that is about to hold used bytes, largest first.
func listSteps(c jetstream.StreamConfig, used, target int64) (steps []step) {
	limit := NominalLimit(c.MaxBytes, c.Metadata)
	enough := int64(float64(limit) * float64(used) / float64(level(c, dueParts)))
	modest := max(enough-c.MaxBytes, c.MaxBytes/spareFraction, 2*minStreamBytes)

	growth := min(max(enough, 2*limit), target) - c.MaxBytes
	for growth > 0 {
		size := c.MaxBytes + growth
		spare := max(size/spareFraction, leastSpare)
		if growth > modest {
			spare = max(spare, generousSteps*growth)
		}
		steps = append(steps, step{size, spare})

		growth /= 2
		if growth < max(c.MaxBytes/smallestStepFraction, minStreamBytes) {
			break
		}
	}
	return steps
}

// gauge tells a writer when to read the size of a stream again. The sequences in its acks reveal how many messages all
// nodes together have stored, so a write that is far from the limit needs no request.
type gauge struct {
	allowance   int64  // What may be stored until the next reading.
	measuredSeq uint64 // The end of the stream at the last reading.
	latestSeq   uint64

	bytes, messages int64 // What this connection has written since the last reading.
	inFlight        int64 // The bytes of its unanswered writes.
}

// begin counts a write.
func (g *gauge) begin(bytes int64, messages int) {
	g.bytes += bytes
	g.messages += int64(messages)
	g.inFlight += bytes
}

// end notes the answer to a write. seq is 0 unless it was stored.
func (g *gauge) end(bytes int64, seq uint64) {
	g.inFlight -= bytes
	g.latestSeq = max(g.latestSeq, seq)
}

// needsReading assumes that the messages of others are as large as ours. If they are larger, their writers notice first.
func (g *gauge) needsReading() bool {
	if g.messages == 0 {
		return false
	}

	stored := int64(g.latestSeq - g.measuredSeq)
	estimate := max(g.bytes, stored*(g.bytes/g.messages)+g.inFlight)
	return estimate > g.allowance
}

// record starts over after a reading, at which the stream was about to hold used bytes.
func (g *gauge) record(info *jetstream.StreamInfo, used int64) {
	next := level(info.Config, lateParts)
	if used > level(info.Config, dueParts) {
		next = level(info.Config, urgentParts)
	}

	seq := info.State.LastSeq
	*g = gauge{allowance: (next - used) / 2, measuredSeq: seq, latestSeq: seq, inFlight: g.inFlight}
}

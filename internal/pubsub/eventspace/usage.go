package eventspace

import (
	"math"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// This file has no clock and does no I/O.

// A kind may take a multiple of the space that is still free, as a port does in the shared buffer of a network switch. One
// kind therefore stops at 7/8 of the stream, and however many kinds have a backlog, a kind without one still fits.
const (
	publisherMultiple  = int64(groupstate.UsableShare / (1 - groupstate.UsableShare))
	subscriberMultiple = 15 // It is larger, so that a subscriber can publish a kind that has stopped other publishers.
)

// spareEvents is how many events of its own size a kind with a backlog leaves to other kinds, even in a small stream.
const spareEvents = 2

// estimateMargin is the fraction that is added to an estimate of the held bytes, because events differ in size.
const estimateMargin = 8

// class identifies the publishers that are entitled to the same space.
type class struct {
	kind         string
	isSubscriber bool
	cannotWait   bool // Such publishers must not queue behind those that wait.
}

// usage is a measurement of the stream.
type usage struct {
	limit       int64 // in bytes
	raisedLimit int64 // for subscribers; it equals limit unless Space.raiseLimit has run
	bytes       int64 // including the writes of this node that are in flight
	events      uint64
	// kinds counts the events by kind. It is nil if they are unknown, and all bytes then count against every kind.
	kinds map[string]uint64
}

// usageOf returns the usage of a stream, without its kinds.
func usageOf(info *jetstream.StreamInfo, inFlight int64) usage {
	config, state := info.Config, info.State
	u := usage{
		limit:       provision.NominalLimit(config.MaxBytes, config.Metadata),
		raisedLimit: config.MaxBytes,
		bytes:       int64(state.Bytes) + inFlight,
		events:      state.Msgs,
	}
	if config.MaxBytes <= 0 {
		u.limit = math.MaxInt64
		u.raisedLimit = math.MaxInt64
	}

	if config.MaxMsgs > 0 && state.Msgs > 0 {
		byCount := int64(float64(config.MaxMsgs) * float64(state.Bytes) / float64(state.Msgs))
		u.limit = min(u.limit, byCount)
		u.raisedLimit = min(u.raisedLimit, byCount)
	}
	return u
}

// countOnly returns the estimated usage of the newest n events.
func (u usage) countOnly(n int, inFlight int64) usage {
	stored := float64(u.bytes-inFlight) * float64(n) / float64(max(u.events, 1))
	u.bytes = int64(stored+stored/estimateMargin) + inFlight
	u.kinds = nil
	return u
}

// room returns how many bytes of any kind fit before the stream is crowded. It is negative if the stream is crowded.
func (u usage) room() int64 { return u.limit - u.limit/(publisherMultiple+1) - u.bytes }

func (u usage) isCrowded() bool { return u.room() < 0 }

// free returns how many more bytes the stream takes from a class.
func (u usage) free(c class) int64 {
	if c.isSubscriber {
		return u.raisedLimit - u.bytes
	}
	return u.limit - u.bytes
}

// roomFor returns how many bytes a class may add after its next event, whose size is given. It is negative if that event has
// to wait.
func (u usage) roomFor(c class, size int64) int64 {
	multiple := publisherMultiple
	if c.isSubscriber {
		multiple = subscriberMultiple
	}

	backlog := u.estimateBytes(c.kind, size)
	spare := size + min(backlog, spareEvents*size)
	return u.free(c) - max(backlog/multiple, spare)
}

// estimateBytes returns how many bytes the events of a kind take. NATS reports only their number, so they are assumed to
// have the average size or the given one, whichever is larger.
func (u usage) estimateBytes(kind string, size int64) int64 {
	if u.kinds == nil || u.events == 0 {
		return u.bytes
	}

	each := max(float64(size), float64(u.bytes)/float64(u.events))
	return int64(min(each*float64(u.kinds[kind]), float64(u.bytes)))
}

package eventspace

import (
	"math"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// trimDivisor is the fraction of the stream that one round of trimming covers. The newer history stays for rewinds.
const trimDivisor = 16

// noHold stands for the hold of a subscription that has had no node for too long.
var noHold = groupstate.Hold{From: math.MaxUint64, Rest: math.MaxUint64}

// subscription is what a checkpoint says about the events that a subscription wants.
type subscription struct {
	reader        wire.Reader
	kind, pattern string
	unhandled     uint64 // the sequence of the oldest event that may be unhandled, whether or not it is held
	started       uint64 // see groupstate.Position.At
	hold          groupstate.Hold
}

// holder identifies an event, and a subscription that holds it. The zero value means that there is none.
type holder struct {
	subscription string
	seq          uint64
}

// findHolder returns the subscription whose hold on a kind begins first.
func findHolder(subs []subscription, kind string) (h holder) {
	for _, s := range subs {
		isFirst := h.seq == 0 || s.hold.From < h.seq
		if isFirst && s.hold != noHold && groupstate.Matches(s.pattern, kind) {
			h = holder{s.kind, s.hold.From}
		}
	}
	return h
}

// findStarted returns how far the subscription of a kind has got, or 0 if there is none.
func findStarted(subs []subscription, kind string) uint64 {
	for _, s := range subs {
		if s.kind == kind {
			return s.started
		}
	}
	return 0
}

// chooseCutoff returns the sequence before which one round removes history, given the oldest event that it could remove.
func chooseCutoff(oldest, last, events uint64) uint64 {
	span := max(last-min(oldest, last), events)
	return min(oldest+span/trimDivisor, last) + 1
}

// storedKind describes the events of one kind in the stream.
type storedKind struct {
	name   string
	first  uint64
	events uint64
}

// trimPlan is one round of trimming by kind.
type trimPlan struct {
	ends map[string]uint64 // per kind, the sequence before which its events are removed
	// losses has an upper bound for the removed events that each subscription has not handled. A dispatcher notices only
	// when the oldest events of the stream disappear.
	losses map[subscription]int
}

// planTrim chooses the oldest history of all kinds. It spares the events after the sequence last. events is the
// number in the whole stream.
func planTrim(subs []subscription, kinds []storedKind, last, events uint64) trimPlan {
	p := trimPlan{ends: map[string]uint64{}, losses: map[subscription]int{}}
	oldest := last
	for _, k := range kinds {
		end := last + 1
		if h := findHolder(subs, k.name); h.seq > 0 {
			end = min(end, h.seq)
		}
		if k.first < end {
			p.ends[k.name] = end
			oldest = min(oldest, k.first)
		}
	}

	cutoff := chooseCutoff(oldest, last, events)
	for _, k := range kinds {
		end := min(p.ends[k.name], cutoff)
		if k.first >= end {
			delete(p.ends, k.name)
			continue
		}

		p.ends[k.name] = end
		for _, s := range subs {
			from := max(s.unhandled, k.first)
			if from < end && groupstate.Matches(s.pattern, k.name) {
				p.losses[s] += int(min(end-from, k.events))
			}
		}
	}
	return p
}

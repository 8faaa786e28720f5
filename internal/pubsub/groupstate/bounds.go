package groupstate

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Bounds describes the events that a stream retains.
type Bounds struct {
	Origin uint64 // the sequence before the first one that this stream has ever stored
	Gone   uint64 // all events up to this sequence have been removed
	Last   uint64
	Newest int64 // the timestamp of Last, in Unix nanoseconds
	// Evicts reports that only limits remove messages. A work queue also removes those that any consumer has handled.
	Evicts bool

	Info *jetstream.StreamInfo
}

// Bounds reads the bounds of the stream that r reads.
func (s Store) Bounds(ctx context.Context, r wire.Reader) (Bounds, error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	name := s.StreamOf(r)
	info, err := read.CurrentInfo(ctx, s.JS, name)
	if err != nil {
		return Bounds{}, fmt.Errorf("look up stream %s: %w", name, err)
	}
	return boundsOf(info), nil
}

func boundsOf(i *jetstream.StreamInfo) Bounds {
	b := Bounds{
		Origin: max(i.Config.FirstSeq, 1) - 1, Gone: max(i.State.FirstSeq, 1) - 1, Last: i.State.LastSeq,
		Evicts: i.Config.Retention == jetstream.LimitsPolicy, Info: i,
	}
	// A stream may forget the timestamp of an event that it has removed, but that event can never be read again.
	if !i.State.LastTime.IsZero() {
		b.Newest = i.State.LastTime.UnixNano()
	}
	return b
}

// RemovedAfter returns how many events of any kind retention has removed after a sequence.
func (b Bounds) RemovedAfter(seq uint64) int {
	if seq = max(seq, b.Origin); !b.Evicts || seq >= b.Gone {
		return 0
	}
	return int(b.Gone - seq)
}

// UsableShare is the share of the stream of events from which on history is removed, and publishers may have to wait.
const UsableShare = 7.0 / 8

// Retention says how close an event is to being removed or, if it is held, to stopping its publishers.
type Retention struct {
	Expires  time.Time // when its age removes it; zero without an age limit
	Headroom int64     // how many bytes can be published until they fill the stream behind it; -1 without a limit
	Used     float64   // the fraction of the nearest limit that it has used up, from 0 to 1
}

// RetentionOf returns the retention of a stored event. It assumes that all events have the average size.
func (b Bounds) RetentionOf(seq uint64, stored time.Time) Retention {
	config, state, r := b.Info.Config, b.Info.State, Retention{Headroom: -1}
	if config.MaxAge > 0 {
		r.Expires = stored.Add(config.MaxAge)
		r.Used = float64(b.Info.TimeStamp.Sub(stored)) / float64(config.MaxAge)
	}
	_, layout, _ := wire.ParseStream(config.Name)
	isTrimmed := layout.Stream == wire.Events
	if (isTrimmed || config.Discard == jetstream.DiscardOld) && state.Msgs > 0 && seq <= b.Last {
		size := float64(state.Bytes) / float64(state.Msgs)
		capacity := float64(config.MaxBytes)
		if isTrimmed {
			capacity = float64(provision.NominalLimit(config.MaxBytes, config.Metadata)) * UsableShare
		}
		if byCount := float64(config.MaxMsgs) * size; byCount > 0 && (capacity <= 0 || byCount < capacity) {
			capacity = byCount
		}
		if newer := float64(min(b.Last-seq+1, state.Msgs)) * size; capacity > 0 {
			r.Headroom, r.Used = int64(max(capacity-newer, 0)), max(r.Used, newer/capacity)
		}
	}
	r.Used = min(max(r.Used, 0), 1)
	return r
}

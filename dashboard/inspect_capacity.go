package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// capacityTimeout is short, so that a stream without a leader does not delay the rest of the State.
	capacityTimeout = time.Second
	// nearlyFull is the share of its usable size from which on a stream is reported.
	nearlyFull = 0.8
)

// streamInfo is the part of a STREAM.INFO response that the findings use.
type streamInfo struct {
	name    string
	Created time.Time
	Config  struct {
		MaxBytes     int64 `json:"max_bytes"`
		MaxMsgs      int64 `json:"max_msgs"`
		MaxConsumers int   `json:"max_consumers"`
		Replicas     int   `json:"num_replicas"`
		Discard      string
		Metadata     map[string]string
	}
	State struct {
		Bytes, Messages int64
		Consumers       int       `json:"consumer_count"`
		LastWrite       time.Time `json:"last_ts"`
	}
	Error *struct{ Description string }
}

// readStream returns the info of a stream. Its name is set even after an error.
func (i *Inspector) readStream(ctx context.Context, stream wire.Stream) (streamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	s := streamInfo{name: wire.Cluster(i.node.Cluster()).Stream(stream)}
	if !i.mayReadStream(ctx, stream) {
		return s, natsio.ErrDenied
	}
	reply, err := i.node.Conn().RequestWithContext(ctx, "$JS.API.STREAM.INFO."+s.name, nil)
	if err == nil {
		err = json.Unmarshal(reply.Data, &s)
	}
	if err == nil && s.Error != nil {
		err = errors.New(s.Error.Description)
	}
	return s, err
}

// mayReadStream returns false for a stream that is created on demand and that the NATS user has no permission for.
func (i *Inspector) mayReadStream(ctx context.Context, stream wire.Stream) bool {
	name := wire.Cluster(i.node.Cluster()).Stream(stream)
	_, l, _ := wire.ParseStream(name)
	return !l.OnDemand || access.Allows(ctx, i.node.Conn(), "$JS.API.STREAM.INFO."+name)
}

// readFullStreams returns the streams that are out of space, or for which due messages are waiting. A stream that
// cannot be read keeps its entry from the last State. The streams that can be read are added to e.
func (i *Inspector) readFullStreams(ctx context.Context, now time.Time, e *evidence) (full []FullStream) {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	layout := slices.Collect(wire.Layout())
	infos, errs := make([]streamInfo, len(layout)), make([]error, len(layout))
	var reading sync.WaitGroup
	for n, l := range layout {
		reading.Go(func() { infos[n], errs[n] = i.readStream(ctx, l.Stream) })
	}
	blocked := i.findBlockedStream(ctx)
	reading.Wait()
	for n, info := range infos {
		f := FullStream{Name: info.name, Bytes: info.State.Bytes, MaxBytes: info.Config.MaxBytes}
		f.Blocking = f.Name == blocked
		stream, began := layout[n].Stream, now
		isFull := info.isOutOfSpace(stream, i.node.Conn().MaxPayload())
		if isFull && info.State.Messages > 0 && info.State.LastWrite.Before(now) {
			began = info.State.LastWrite // Only a write makes a stream grow.
		}
		isFull = isFull || f.Blocking
		if errs[n] == nil {
			e.streams[stream] = info
			usable := float64(info.usableBytes(stream))
			i.trackCondition("filling "+f.Name, usable > 0 && float64(f.Bytes) > nearlyFull*usable, now)
		}
		if errs[n] != nil && i.last != nil {
			if at := slices.IndexFunc(i.last.FullStreams, func(s FullStream) bool { return s.Name == f.Name }); at >= 0 {
				f, isFull = i.last.FullStreams[at], true
			}
		}
		if f.Since = i.trackCondition("full "+f.Name, isFull, began); isFull {
			full = append(full, f)
		}
	}
	return full
}

// findBlockedStream returns the destination stream of the oldest message that was refused when it came due, or "".
func (i *Inspector) findBlockedStream(ctx context.Context) string {
	names := wire.Cluster(i.node.Cluster())
	m, ok, err := read.Get(ctx, i.node.Conn(), names.Stream(wire.Later),
		read.Query{Seq: 1, NextBySubj: names.Subject(wire.Delayed, wire.BlockedName(">"))})
	if err != nil || !ok {
		return ""
	}
	return names.StreamOf(names.DestinationSubject(names.Destination(m.Header.Get(wire.HeaderScheduleTarget))))
}

// isOutOfSpace reports whether a stream rejects messages, or is about to. A stream rejects a large message before it is
// completely full, and under load its size hovers just below the limit.
func (s streamInfo) isOutOfSpace(stream wire.Stream, maxPayload int64) bool {
	limit := s.usableBytes(stream)
	if stream == wire.Jobs { // Its records are small, and finished ones are removed only when it is nearly full.
		maxPayload = 0
	}
	return limit > 0 && limit-s.State.Bytes < max(limit/20, min(maxPayload, limit/4)) ||
		(limit > 0 || s.Config.Discard == "new") && s.Config.MaxMsgs > 0 && s.State.Messages >= s.Config.MaxMsgs
}

// usableBytes returns the size at which a stream rejects messages. It is not positive if there is none.
func (s streamInfo) usableBytes(stream wire.Stream) int64 {
	return capacity.Usable(stream, s.Config.Discard == "new", s.Config.MaxBytes, s.Config.Metadata)
}

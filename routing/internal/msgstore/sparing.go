package msgstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

// A NATS server that starts rebuilds its deduplication IDs from the messages that it still stores. A purge therefore spares
// the handled messages of the deduplication window, in the queues where senders choose IDs.
//
// The node that purges a queue has not seen all of its messages. So the node that gets such a message stores a marker for
// its queue first, and every purge looks for that marker.

const (
	// markerRenewal is how long a marker covers the messages that are handled after it was stored.
	markerRenewal = 30 * time.Second
	// markerTimeout bounds the requests for a marker, which is in another stream than its queue and must not stop it.
	markerTimeout    = time.Second
	markerRetryDelay = 5 * time.Second
	// sparingShare is the share of a limit up to which a stream keeps handled messages for the whole window. From twice that
	// share on, it keeps none.
	sparingShare = 1.0 / 8
)

// ErrMarkerUnread means that [Store.FindSpared] may have spared messages without need.
var ErrMarkerUnread = errors.New("cannot find out whether the senders of a queue choose IDs")

// NoneSpared is the result of [Store.FindSpared] for a queue whose handled messages can all be removed.
const NoneSpared = math.MaxUint64

// markerTimes limits how often a node stores the marker of each queue.
type markerTimes struct {
	mu   sync.Mutex
	next map[string]time.Time
}

// claim reports whether a marker is due, and then postpones it.
func (t *markerTimes) claim(marker string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if now.Before(t.next[marker]) {
		return false
	}
	if t.next == nil {
		t.next = map[string]time.Time{}
	}
	t.next[marker] = now.Add(markerRenewal)
	return true
}

func (t *markerTimes) retryAt(marker string, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next[marker] = at
}

// hasChosenID reports whether NATS deduplicates e by an ID of its sender. A job does not need that, because it has a record.
func (e *Entry) hasChosenID() bool {
	id := e.Header.Get(HeaderID)
	if id == "" || e.Header.Get(wire.HeaderJob) != "" {
		return false
	}

	rest, ok := strings.CutPrefix(e.Header.Get(wire.HeaderMsgID), id)
	return ok && strings.HasPrefix(rest, scopeSeparator)
}

// KeepID makes the purges spare a delivered message if its sender has chosen its ID. Call it before the message can finish. If
// it fails, the message is purged like any other.
func (s *Store) KeepID(ctx context.Context, e *Entry) {
	if !e.hasChosenID() {
		return
	}

	queue := e.Subject
	if node, ok := e.Target.ToNode(); ok {
		queue = s.Subject(Node(node).Destination(">"))
	} else if e.Target == All {
		queue = s.Subject(All.Destination(">"))
	}
	marker := s.names.IDMarkerSubject(queue)
	if s.markerTimes.claim(marker, time.Now()) && s.storeMarker(ctx, marker, "") != nil {
		s.markerTimes.retryAt(marker, time.Now().Add(markerRetryDelay))
	}
}

// FindSpared returns the sequence from which on the handled messages of a queue must stay, or [NoneSpared]. queue is the subject
// of its messages, which ends with a wildcard for a mailbox and for all broadcasts. Call it after finding out which messages
// are handled.
//
// The sequence is valid even with an error, and then may spare too much, so the caller must try again later.
func (s *Store) FindSpared(ctx context.Context, queue string) (uint64, error) {
	marker, isMarked, markerErr := s.readMarker(ctx, s.names.IDMarkerSubject(queue))
	if markerErr == nil && !isMarked {
		return NoneSpared, nil
	}

	info, err := s.measureQueue(ctx, queue)
	if err != nil {
		return 1, err
	}
	keep := chooseSparing(info)
	if keep == 0 || (isMarked && isMarkerExpired(marker, info)) {
		return NoneSpared, nil
	}

	young, ok, err := read.Get(ctx, s.NC, info.Config.Name, read.Query{StartTime: new(info.TimeStamp.Add(-keep)), NextBySubj: queue})
	switch {
	case err != nil:
		return 1, err
	case !ok:
		return NoneSpared, nil
	case markerErr != nil:
		return young.Seq, fmt.Errorf("%w: %v", ErrMarkerUnread, markerErr) //nolint:errorlint // The caller's own stream is fine.
	}
	return young.Seq, nil
}

// RecordHandled notes in the marker of a queue that its messages up to a sequence are handled. A leaving or anonymous
// node calls it, because the consumer may expire before any node purges the spared messages.
func (s *Store) RecordHandled(ctx context.Context, queue string, seq uint64) error {
	return s.storeMarker(ctx, s.names.IDMarkerSubject(queue), strconv.FormatUint(seq, 10))
}

// FindHandled returns the sequence before which [Store.RecordHandled] has covered the messages of a queue, or 0.
func (s *Store) FindHandled(ctx context.Context, queue string) (uint64, error) {
	marker, _, err := s.readMarker(ctx, s.names.IDMarkerSubject(queue))
	handled, _ := strconv.ParseUint(string(marker.Data), 10, 64) // Most markers are empty.
	if err != nil || handled == 0 {
		return 0, err
	}

	// If NATS has lost data, later messages reuse the sequences.
	later, ok, err := read.Get(ctx, s.NC, s.names.StreamOf(queue), read.Query{StartTime: &marker.Time, NextBySubj: queue})
	switch {
	case err != nil:
		return 0, err
	case ok:
		return min(handled+1, later.Seq), nil
	}
	return handled + 1, nil
}

func (s *Store) storeMarker(ctx context.Context, subject, data string) error {
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()

	header := nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}
	_, err := write.Publish(ctx, s.JS, &nats.Msg{Subject: subject, Header: header, Data: []byte(data)})
	return err
}

func (s *Store) readMarker(ctx context.Context, subject string) (read.Message, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	return read.Get(ctx, s.NC, s.Stream(Keys), read.Query{LastBySubj: subject})
}

// measureQueue returns the state of the stream of a queue. For a mailbox, it includes the subjects, each of which has a limit.
func (s *Store) measureQueue(ctx context.Context, queue string) (*jetstream.StreamInfo, error) {
	stream := s.names.StreamOf(queue)
	if stream == s.Stream(Mail) {
		return read.Info(ctx, s.JS, stream, queue)
	}
	return read.CurrentInfo(ctx, s.JS, stream)
}

// chooseSparing returns how long a stream has space for handled messages.
func chooseSparing(info *jetstream.StreamInfo) time.Duration {
	config, state := info.Config, info.State
	share := func(used uint64, limit int64) float64 {
		if limit <= 0 {
			return 0
		}
		return float64(used) / float64(limit)
	}

	used := max(share(state.Bytes, config.MaxBytes), share(state.Msgs, config.MaxMsgs))
	for _, n := range state.Subjects {
		used = max(used, share(n, config.MaxMsgsPerSubject))
	}
	return time.Duration(float64(config.Duplicates) * min(max(2-used/sparingShare, 0), 1))
}

// isMarkerExpired reports whether all messages that a marker covers have left the window of their stream.
func isMarkerExpired(marker read.Message, info *jetstream.StreamInfo) bool {
	return info.TimeStamp.Sub(marker.Time) > info.Config.Duplicates+markerRenewal
}

// RemoveExpiredMarkers calls purge for each queue whose marker has expired, and then deletes that marker. One node per cluster
// calls it periodically, because an idle queue has no purge of its own.
func (s *Store) RemoveExpiredMarkers(ctx context.Context, purge func(to Target, kind string) error) error {
	keys, err := read.Info(ctx, s.JS, s.Stream(Keys), s.names.IDMarkerSubject(""))
	if err != nil {
		return err
	}

	var errs []error
	for _, subject := range slices.Sorted(maps.Keys(keys.State.Subjects)) {
		errs = append(errs, s.removeMarkerIfExpired(ctx, subject, purge))
	}
	return errors.Join(errs...)
}

func (s *Store) removeMarkerIfExpired(ctx context.Context, subject string, purge func(to Target, kind string) error) error {
	marker, ok, err := s.readMarker(ctx, subject)
	if err != nil || !ok {
		return err
	}

	queue := s.names.QueueOfIDMarker(subject)
	info, err := read.CurrentInfo(ctx, s.JS, s.names.StreamOf(queue))
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
	case err != nil || !isMarkerExpired(marker, info):
		return err
	default:
		if err := purge(wire.ParseDestination(s.names.Relative(queue))); err != nil {
			return err
		}
	}

	_, err = write.Delete(ctx, s.NC, s.Stream(Keys), marker.Seq)
	return err
}

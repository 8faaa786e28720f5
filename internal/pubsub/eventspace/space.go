package eventspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

const maxConcurrentReads = 16

// Space manages the space in the stream of events for one node. It is safe for concurrent use.
type Space struct {
	groups      groupstate.Store
	nc          *nats.Conn
	stream      string
	log         *slog.Logger
	noProvision bool

	inFlight   atomic.Int64 // the admitted bytes that the next measurement may not include
	isTrimming atomic.Bool  // whether a dispatcher of this node is in Trim
}

// New returns the Space of a cluster. It does no I/O. With noProvision, it never changes the settings of the stream.
func New(groups groupstate.Store, log *slog.Logger, noProvision bool) *Space {
	return &Space{
		groups: groups, nc: groups.JS.Conn(), stream: groups.Names.Stream(wire.Events), log: log, noProvision: noProvision,
	}
}

// MayPurge reports whether the NATS user may remove events. A stream that refuses needs a node that may.
func (s *Space) MayPurge(ctx context.Context) bool {
	return access.Allows(ctx, s.nc, access.Purge(s.stream))
}

// IsCrowded reports whether a stream of events needs to be trimmed.
func IsCrowded(b groupstate.Bounds) bool { return usageOf(b.Info, 0).isCrowded() }

// Trim removes history until the stream is no longer crowded. Dispatchers call it on behalf of the publishers that cannot,
// such as plain NATS clients. It does nothing while another call is running.
func (s *Space) Trim(ctx context.Context) error {
	if !s.MayPurge(ctx) || !s.isTrimming.CompareAndSwap(false, true) {
		return nil
	}
	defer s.isTrimming.Store(false)

	_, err := s.makeSpace(ctx, func(u usage) bool { return !u.isCrowded() })
	return err
}

// FindSoleBlocker returns the sequence of a failing event that alone keeps the stream crowded, or 0 if there is none. Without
// that event and the later ones of its key, at least half of the stream would be history.
func (s *Space) FindSoleBlocker(ctx context.Context) (uint64, error) {
	m, err := s.makeSpace(ctx, func(u usage) bool { return !u.isCrowded() })
	if err != nil || !m.isCrowded() || m.oldest.seq == 0 || m.hasHistory() {
		return 0, err
	}

	others := slices.Clone(m.subs)
	for i, sub := range others {
		if sub.hold.From == m.oldest.seq { // Several groups can fail on the same event.
			others[i].hold.From = sub.hold.Rest
		}
	}
	next, err := s.findOldest(ctx, others, m.info.State.LastSeq+1)
	if err != nil {
		return 0, err
	}

	held, err := s.countFrom(ctx, next)
	if err != nil || uint64(held) > m.events/2 {
		return 0, err
	}
	return m.oldest.seq, nil
}

// measurement is the state of the stream after an attempt to make space.
type measurement struct {
	usage
	info *jetstream.StreamInfo

	// These fields are set only if the attempt has run out of events to remove.
	subs   []subscription
	oldest holder // the oldest held event
	// isByKind reports that no history is left, so the events of each kind are there because of its own subscriptions.
	isByKind bool
	denial   string // the subject of a request that the NATS user would need to remove more
}

// hasHistory reports whether a stream that refuses begins with events that only the permissions keep there.
func (m measurement) hasHistory() bool {
	isHeld := m.oldest.seq > 0 && m.oldest.seq <= m.info.State.FirstSeq
	return m.denial != "" && m.info.Config.Discard == jetstream.DiscardNew && !isHeld
}

// makeSpace removes history until isEnough reports true or none is left. If the stream is crowded, it tries at least once.
func (s *Space) makeSpace(ctx context.Context, isEnough func(usage) bool) (measurement, error) {
	for hasTrimmed := false; ; hasTrimmed = true {
		m, err := s.measureKinds(ctx)
		isRelieved := hasTrimmed || !m.isCrowded()
		if err != nil || (isRelieved && isEnough(m.usage)) {
			return m, err
		}

		if m.subs, err = s.listSubscriptions(ctx, m.info.TimeStamp); err != nil {
			return m, err
		}
		if !s.MayPurge(ctx) {
			return s.estimateHeld(ctx, m)
		}

		hasRemoved, err := s.trimOnce(ctx, &m)
		if errors.Is(err, natsio.ErrDenied) { // Not every server reveals the permissions in advance.
			return s.estimateHeld(ctx, m)
		}
		if err != nil || !hasRemoved {
			return m, err
		}
	}
}

func (s *Space) measureKinds(ctx context.Context) (measurement, error) {
	inFlight := s.inFlight.Load()
	info, err := read.Info(ctx, s.groups.JS, s.stream, s.subjectOf(">"))
	if err != nil {
		return measurement{}, err
	}

	m := measurement{usage: usageOf(info, inFlight), info: info}
	m.kinds = make(map[string]uint64, len(info.State.Subjects))
	for subject, n := range info.State.Subjects {
		_, kind := s.groups.Names.ParseSubject(subject)
		m.kinds[kind] = n
	}
	return m, nil
}

func (s *Space) subjectOf(pattern string) string {
	return s.groups.Names.Subject(wire.EventLog, pattern)
}

// listSubscriptions reads the subscriptions to the cluster's own events. now is the time of the server.
func (s *Space) listSubscriptions(ctx context.Context, now time.Time) (subs []subscription, err error) {
	// A publisher may lack these permissions, and NATS reveals a denial only through a timeout.
	needed := []string{access.GetMessage(s.groups.Names.Stream(wire.Keys)), access.GetMessage(s.stream)}
	if !access.Allows(ctx, s.nc, needed...) {
		return nil, fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, strings.Join(needed, " and "))
	}

	readers, err := s.groups.Readers(ctx)
	if err != nil {
		return nil, err
	}
	readers = slices.DeleteFunc(readers, func(r wire.Reader) bool {
		_, foreign := r.Split()
		return foreign != ""
	})

	checkpoints := make([]*groupstate.Checkpoint, len(readers))
	err = flight.ForEach(maxConcurrentReads, len(readers), func(i int) (err error) {
		checkpoints[i], err = s.groups.Load(ctx, readers[i])
		return err
	})
	if err != nil {
		return nil, err
	}

	for i, c := range checkpoints {
		for _, kind := range slices.Sorted(maps.Keys(c.Positions)) {
			p := c.Positions[kind]
			sub := subscription{reader: readers[i], kind: kind, pattern: p.Pattern, started: p.At, hold: noHold}
			sub.unhandled, _ = p.Span()
			if hold, holds := p.Hold(now); holds {
				sub.hold = hold
			}
			subs = append(subs, sub)
		}
	}
	return subs, nil
}

// findOldest returns the oldest held event before the sequence end. A hold can begin long before its first event, because a
// position need not move while no event matches its pattern.
func (s *Space) findOldest(ctx context.Context, subs []subscription, end uint64) (oldest holder, err error) {
	byHold := func(a, b subscription) int { return cmp.Compare(a.hold.From, b.hold.From) }
	for _, sub := range slices.SortedStableFunc(slices.Values(subs), byHold) {
		if sub.hold.From >= end {
			break
		}

		m, ok, err := read.Get(ctx, s.nc, s.stream, read.Query{Seq: sub.hold.From, NextBySubj: s.subjectOf(sub.pattern)})
		if err != nil {
			return holder{}, err
		}
		if ok && m.Seq < end {
			oldest = holder{sub.kind, m.Seq}
			end = m.Seq
		}
	}
	return oldest, nil
}

// countFrom returns how many events the stream has from a held one on.
func (s *Space) countFrom(ctx context.Context, h holder) (int, error) {
	if h.seq == 0 {
		return 0, nil
	}
	n, _, err := read.Count(ctx, s.nc, s.stream, read.Query{Seq: h.seq, NextBySubj: s.subjectOf(">")})
	return n, err
}

// estimateHeld completes the measurement of a node that may not purge. If the stream evicts its history by itself, only the
// events from the oldest held one on count.
func (s *Space) estimateHeld(ctx context.Context, m measurement) (_ measurement, err error) {
	m.denial = access.Purge(s.stream)
	m.isByKind = false
	m.oldest, err = s.findOldest(ctx, m.subs, m.info.State.LastSeq+1)
	if err != nil || m.info.Config.Discard == jetstream.DiscardNew {
		return m, err
	}

	n, err := s.countFrom(ctx, m.oldest)
	m.usage = m.countOnly(n, m.bytes-int64(m.info.State.Bytes))
	return m, err
}

// trimOnce removes the oldest history, and reports whether there was any. If not, it completes m.
func (s *Space) trimOnce(ctx context.Context, m *measurement) (hasRemoved bool, err error) {
	state := m.info.State
	if state.Msgs == 0 {
		return false, nil
	}

	end := chooseCutoff(state.FirstSeq, state.LastSeq, state.Msgs)
	if m.oldest, err = s.findOldest(ctx, m.subs, end); err != nil {
		return false, err
	}
	if end = cmp.Or(m.oldest.seq, end); end > state.FirstSeq {
		_, err := write.Purge(ctx, s.nc, s.stream, "", end)
		return true, err
	}

	return s.trimKinds(ctx, m)
}

// trimKinds is trimOnce for a stream that begins with a held event.
func (s *Space) trimKinds(ctx context.Context, m *measurement) (hasRemoved bool, err error) {
	consumed, err := s.findConsumed(ctx, m)
	if err != nil || consumed == 0 {
		return false, err
	}
	kinds, err := s.locateKinds(ctx, m)
	if err != nil {
		return false, err
	}

	m.isByKind = consumed == m.info.State.LastSeq
	plan := planTrim(m.subs, kinds, consumed, m.events)
	return len(plan.ends) > 0, s.carryOut(ctx, plan, m.info.TimeStamp)
}

// findConsumed returns the sequence up to which all consumers of the stream are done, or 0 if that is unknown. Consumers belong
// to the groups of other clusters, which would not notice events that disappear from the middle.
func (s *Space) findConsumed(ctx context.Context, m *measurement) (uint64, error) {
	consumed := m.info.State.LastSeq
	if m.info.State.Consumers == 0 {
		return consumed, nil
	}

	consumers, err := read.Consumers(ctx, s.nc, s.stream)
	if errors.Is(err, natsio.ErrDenied) {
		m.denial = "$JS.API.CONSUMER.LIST." + s.stream
		return 0, nil
	}
	for _, c := range consumers {
		if c.NumPending > 0 || c.NumAckPending > 0 {
			consumed = min(consumed, c.AckFloor.Stream)
		}
	}
	return consumed, err
}

// carryOut records the losses of a plan, and then removes its events.
func (s *Space) carryOut(ctx context.Context, plan trimPlan, now time.Time) error {
	if len(plan.losses) > 0 { // Recording a loss ends the term of that group's dispatcher, which may be the caller.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), natsio.RequestTimeout)
		defer cancel()
	}

	for sub, n := range plan.losses {
		if err := s.groups.RecordLoss(ctx, sub.reader, sub.kind, n, now); err != nil {
			return err
		}
		s.log.Error("events were removed before a consumer group handled them: raise the limits of the stream",
			"kind", sub.kind, "stream", s.stream, "events", n, risk.Attr())
	}

	for _, kind := range slices.Sorted(maps.Keys(plan.ends)) {
		if _, err := write.Purge(ctx, s.nc, s.stream, s.subjectOf(kind), plan.ends[kind]); err != nil {
			return err
		}
	}
	return nil
}

// locateKinds finds the first event of each kind that may have history.
func (s *Space) locateKinds(ctx context.Context, m *measurement) (kinds []storedKind, err error) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(m.kinds)), func(kind string) bool {
		h := findHolder(m.subs, kind)
		return h.seq > 0 && h.seq <= m.info.State.FirstSeq
	})

	var mu sync.Mutex
	err = flight.ForEach(maxConcurrentReads, len(names), func(i int) error {
		first, ok, err := read.Get(ctx, s.nc, s.stream, read.Query{Seq: 1, NextBySubj: s.subjectOf(names[i])})
		if ok {
			mu.Lock()
			defer mu.Unlock()
			kinds = append(kinds, storedKind{name: names[i], first: first.Seq, events: m.kinds[names[i]]})
		}
		return err
	})
	return kinds, err
}

// raiseLimit doubles the space for the events of subscribers, once. It is the last resort for a subscription that publishes
// more events to itself than it handles. A stream that evicts must keep its size, which a replica can learn too late.
func (s *Space) raiseLimit(ctx context.Context) {
	info, err := read.CurrentInfo(ctx, s.groups.JS, s.stream)
	if err != nil {
		return // The next measurement reports an outage.
	}

	config := info.Config
	isRaised := provision.NominalLimit(config.MaxBytes, config.Metadata) != config.MaxBytes
	if s.noProvision || isRaised || config.Discard != jetstream.DiscardNew {
		return
	}

	// If this fails, the subscriber gets the error that names its subscription.
	hasRaised, _ := provision.Raise(ctx, s.groups.JS, s.groups.Names, info, wire.StoreLimitMetadata, 2*config.MaxBytes)
	if hasRaised {
		s.log.Info("doubled the space for events that subscribers publish", "stream", s.stream, "max_bytes", 2*config.MaxBytes)
	}
}

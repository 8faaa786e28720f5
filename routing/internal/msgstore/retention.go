package msgstore

import (
	"context"
	"errors"
	"math"
	"math/bits"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// The server stores every tick in LATER, even if no node is running to forward it, and a full LATER evicts its oldest
// messages: the schedules and the delayed messages. To prevent that, ticks expire. All schedules together get a third
// of LATER, in equal shares, and a schedule's retention is the time that its ticks need to fill its share. A rollup
// would need another subject, but released nodes derive the destination of a tick from its subject.

const (
	// tickSpaceDivisor is the inverse of the share of LATER that the ticks of all schedules may occupy.
	tickSpaceDivisor = 3
	// unlimitedRetention is the retention from which on ticks are stored without an expiry.
	unlimitedRetention = 365 * 24 * time.Hour
	// maxIntervalShift is how far changing the retention may shift an @every schedule, whose interval restarts whenever
	// it is stored.
	maxIntervalShift = time.Minute
	// tickLateness is how long after its time the server may fire a tick, and tickLead is how long a write may take.
	tickLateness = 350 * time.Millisecond
	tickLead     = 100 * time.Millisecond
	// minRetainedTicks is how many ticks a share must hold for reportExpiredTicks to notice every expiry.
	minRetainedTicks = 3
	// maxCountAge is how long removed schedules may still count, which keeps the share of the others smaller.
	maxCountAge = time.Second
	// expiryLogInterval limits the rate of the warnings about retention.
	expiryLogInterval = time.Minute
)

var (
	errNoProvision = errors.New("this node does not change streams, because NoProvision is set")
	// errCannotExpire stops the adjustment of further schedules. setRetention has already logged the cause.
	errCannotExpire = errors.New("the stream does not allow per-message TTLs")
)

// laterInfo is the state of LATER.
type laterInfo struct {
	jetstream.StreamInfo
	Schedules int
	readAt    time.Time // TimeStamp, by this node's clock
}

// scheduleCount is the number of schedules that LATER held when its last sequence was lastSeq.
type scheduleCount struct {
	schedules int
	lastSeq   uint64
	at        time.Time // by the server's clock
}

// estimateLater is like inspectLater, but Schedules is only an upper bound that results in the same tickShare, even with
// one more schedule. The server visits every schedule to count them, so counting for each new one would be quadratic.
// The last count remains usable as long as the messages stored since are too few to change the share.
func (s *Store) estimateLater(ctx context.Context) (*laterInfo, error) {
	count := s.laterUsage.schedules.Load()
	if count == nil {
		return s.inspectLater(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	info, err := read.CurrentInfo(limited, s.JS, s.Stream(Later))
	if err != nil {
		return nil, err
	}
	if info.TimeStamp.Sub(count.at).Abs() < maxCountAge && info.State.LastSeq >= count.lastSeq {
		atMost := count.schedules + int(min(info.State.LastSeq-count.lastSeq, math.MaxInt32/2))
		if shareShift(atMost+1) == shareShift(count.schedules) {
			return &laterInfo{StreamInfo: *info, Schedules: atMost, readAt: time.Now()}, nil
		}
	}
	return s.inspectLater(ctx)
}

// inspectLater returns the state of LATER, and counts its schedules.
func (s *Store) inspectLater(ctx context.Context) (*laterInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	info, schedules, err := read.CountSubjects(ctx, s.NC, s.Stream(Later), s.names.ScheduleSubject("*"))
	if err != nil {
		return nil, err
	}
	s.laterUsage.schedules.Store(&scheduleCount{schedules: schedules, lastSeq: info.State.LastSeq, at: info.TimeStamp})
	return &laterInfo{StreamInfo: *info, Schedules: schedules, readAt: time.Now()}, nil
}

// tickShare returns how many bytes the ticks of one schedule may occupy. It rounds the number of schedules up to a
// power of two, so that adding a schedule rarely changes the share of the others.
func (i *laterInfo) tickShare() int64 {
	return i.Config.MaxBytes / tickSpaceDivisor >> shareShift(i.Schedules)
}

// shareShift returns the binary logarithm of a number of schedules, rounded up.
func shareShift(schedules int) int { return bits.Len(uint(max(schedules, 1) - 1)) }

// tickSize returns an upper bound of the space that one tick of a schedule occupies.
func tickSize(h nats.Header, data []byte) int64 {
	size := len(data) + headerAllowance
	for name, values := range h {
		if wire.IsNATSHeader(name) {
			continue
		}
		for _, value := range values {
			size += len(name) + len(value) + len(": \r\n")
		}
	}
	return int64(size)
}

// retentionFor returns how long the ticks of a schedule may be kept, given the size of one tick. It leaves space for
// one more tick, because the server removes expired messages with a small delay.
func (i *laterInfo) retentionFor(h nats.Header, size int64) time.Duration {
	ticks := min(max(i.tickShare()/size-1, 1), math.MaxInt32)
	return min(cron.Span(h.Get(wire.HeaderSchedule), int(ticks)), unlimitedRetention)
}

// needsNewRetention reports whether a stored schedule should be stored again now to change its retention. A retention
// is lengthened only if it is far too short, so that it does not flap. An @every schedule waits until just after a tick.
func (i *laterInfo) needsNewRetention(h nats.Header, size int64, lastTick time.Time) bool {
	if min(i.TimeStamp.Sub(lastTick), cron.Interval(h.Get(wire.HeaderSchedule))) > maxIntervalShift {
		return false
	}
	have, err := time.ParseDuration(h.Get(wire.HeaderScheduleTTL))
	if err != nil {
		have = unlimitedRetention
	}
	want := i.retentionFor(h, size)
	return have > want || have <= want/4
}

// setRetention sets or removes the expiry of ticks in the header of a schedule that is about to be stored. It returns
// false, after a warning, if the schedule needs an expiry that LATER does not allow.
func (s *Store) setRetention(ctx context.Context, info *laterInfo, m *nats.Msg) bool {
	delete(m.Header, wire.HeaderScheduleTTL)
	size := tickSize(m.Header, m.Data)
	retention := info.retentionFor(m.Header, size)
	if retention == unlimitedRetention {
		return true
	}
	if err := s.allowExpiry(ctx, info); err != nil {
		s.warnAboutRetention("ticks cannot expire, so they may evict delayed messages while no node is running",
			"schedule", s.scheduleName(m.Subject), "fix", "catga streams upgrade", "err", err)
		return false
	}
	if minRetainedTicks*size > info.tickShare() {
		s.warnAboutRetention("schedule is too large for its stream; ticks may be dropped or evict delayed messages",
			"schedule", s.scheduleName(m.Subject), "fix", "catga streams set later --max-bytes")
	}
	m.Header[wire.HeaderScheduleTTL] = []string{retention.String()}
	return true
}

// allowExpiry enables per-message TTLs on a LATER that was created without them.
func (s *Store) allowExpiry(ctx context.Context, info *laterInfo) error {
	if info.Config.AllowMsgTTL {
		return nil
	}
	if s.Streams.NoProvision {
		return errNoProvision
	}
	// Half of RequestTimeout leaves the caller time to store the schedule if this node may not update the stream.
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout/2)
	defer cancel()
	if _, err := provision.Enable(ctx, s.JS, s.names, &info.StreamInfo, provision.Features{TTLs: true}); err != nil {
		return err
	}

	info.Config.AllowMsgTTL = true
	return nil
}

// settleRetention adjusts retentions after the schedule on subject has been stored for the share assumed.
func (s *Store) settleRetention(ctx context.Context, subject string, assumed int64) error {
	info, err := s.recheckRetention(ctx, subject, assumed)
	if err != nil {
		return err
	}
	return s.balanceRetention(ctx, info)
}

// recheckRetention must follow every write of a schedule, because a concurrent declaration can shrink the share that the
// write has assumed, and can miss that write. It adjusts the schedule if necessary, and returns the state of LATER.
func (s *Store) recheckRetention(ctx context.Context, subject string, assumed int64) (*laterInfo, error) {
	info, err := s.estimateLater(ctx)
	if err != nil || info.tickShare() >= assumed {
		return info, err
	}
	m, _, err := s.readLater(ctx, subject)
	if err != nil {
		return nil, err
	}
	return info, s.updateRetention(ctx, info, m)
}

// balanceRetention adjusts the retention of all schedules, unless this Store has already done so for the current share.
// If it is interrupted, the [Watchdog] completes the work.
func (s *Store) balanceRetention(ctx context.Context, info *laterInfo) error {
	// A caller that was overtaken by a change of the share would make the next one repeat all the work.
	count := s.laterUsage.schedules.Load()
	isOutdated := count.lastSeq > info.State.LastSeq && shareShift(count.schedules) != shareShift(info.Schedules)
	if isOutdated || s.balancedShare.Swap(info.tickShare()) == info.tickShare() {
		return nil
	}
	// Each schedule is adjusted only after the next one has been read. Storing it again removes the oldest message of
	// LATER, and the server visits every schedule for a read that starts at the beginning of the stream.
	var previous read.Message
	for m, err := range read.Scan(ctx, s.NC, s.Stream(Later), s.names.ScheduleSubject("*")) {
		if m.Seq > info.State.LastSeq {
			break // It was stored after info was read, perhaps by this loop.
		}
		if err == nil {
			err = s.updateRetention(ctx, info, previous)
		}
		if err != nil {
			return err
		}
		previous = m
	}
	return s.updateRetention(ctx, info, previous)
}

// updateRetention calls changeRetention if a schedule needs it. The zero message stands for no schedule.
func (s *Store) updateRetention(ctx context.Context, info *laterInfo, schedule read.Message) error {
	if schedule.Seq == 0 || !info.needsNewRetention(schedule.Header, tickSize(schedule.Header, schedule.Data), schedule.Time) {
		return nil
	}
	return s.changeRetention(ctx, info, schedule)
}

// changeRetention stores a schedule again with the retention that its share allows.
func (s *Store) changeRetention(ctx context.Context, info *laterInfo, schedule read.Message) error {
	m := replacementFor(schedule)
	if !s.setRetention(ctx, info, m) {
		return errCannotExpire
	}
	if wait := timeUntilFired(schedule, info.TimeStamp.Add(time.Since(info.readAt))); wait > 0 && !natsio.Sleep(ctx, wait) {
		return ctx.Err()
	}
	if err := s.markCopy(ctx, m, schedule); err != nil {
		return err
	}
	if err := s.replace(ctx, m); err != nil {
		return err
	}
	_, err := s.recheckRetention(ctx, m.Subject, info.tickShare())
	return err
}

// timeUntilFired returns how long a tick that is due about now may still take to fire, or 0 if there is none. Storing
// the schedule again in that time would lose the tick.
func timeUntilFired(schedule read.Message, now time.Time) time.Duration {
	watched := watchedSchedule{header: schedule.Header, next: schedule.Time}
	after := now.Add(-tickLateness)
	if after.Before(schedule.Time) {
		after = schedule.Time
	}
	tick := watched.tickAfter(after)
	if tick.After(now.Add(tickLead)) {
		return 0
	}
	return tick.Add(tickLateness).Sub(now)
}

// reportExpiredTicks warns if a tick has waited for so long that earlier ticks of its schedule may have expired. The
// server drops those without a trace.
func (s *Store) reportExpiredTicks(tick *Entry) {
	retention, err := time.ParseDuration(tick.Header.Get(wire.HeaderTTL))
	if err == nil && s.Clock.Since(tick.Time) >= retention/2 {
		s.warnAboutRetention("ticks piled up while no node forwarded them; those older than the retention were dropped",
			"schedule", s.scheduleName(tick.Header.Get(wire.HeaderScheduler)), "retention", retention, risk.Attr())
	}
}

// inheritExpiry makes m, a delayed copy of e, expire when e would have. Otherwise the ticks for a full
// destination would fill LATER. It returns false, after a warning, if e expires before the copy is due.
func (s *Store) inheritExpiry(e *Entry, m *nats.Msg) bool {
	ttl, err := time.ParseDuration(e.Header.Get(wire.HeaderTTL))
	if err != nil {
		return true
	}
	due, _ := cron.At(m.Header.Get(wire.HeaderSchedule))
	if ttl -= max(due.Sub(e.Time), 0); ttl < time.Second { // The server accepts no shorter TTL.
		s.warnAboutRetention("ticks piled up while their destination was full; those older than the retention were dropped",
			"kind", e.Kind, "id", e.ID, risk.Attr())
		return false
	}
	m.Header[wire.HeaderScheduleTTL] = []string{ttl.String()}
	return true
}

// warnAboutRetention logs each message at most once per expiryLogInterval.
func (s *Store) warnAboutRetention(msg string, attrs ...any) {
	if last, ok := s.lastWarnings.Load(msg); !ok || time.Since(last.(time.Time)) > expiryLogInterval {
		s.lastWarnings.Store(msg, time.Now())
		s.Log.Warn(msg, attrs...)
	}
}

// scheduleName returns the name of the schedule with the given subject.
func (s *Store) scheduleName(subject string) string { return wire.Unescape(s.scheduleToken(subject)) }

// scheduleToken returns the wire.ScheduleToken in a subject. For a record, a dot and the name of the record follow it.
func (s *Store) scheduleToken(subject string) string {
	return strings.TrimPrefix(subject, s.names.ScheduleSubject(""))
}

package msgstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// firingTime is how long a healthy server may take to fire a message that is due.
const firingTime = 2 * time.Second

// Watchdog restarts the delayed messages, retries and schedules in LATER, or the timers of jobs in WAITS, that the
// server has stopped firing.
//
// nats-server tries only once to store a message that is due. If that fails, because the server or the account is out
// of storage, it treats the message as in flight until it restarts or the message is stored again. Nothing reports
// this to a client, so the Watchdog keeps an index of the due times, reading each message once, and stores
// overdue messages again. It also keeps the retention of ticks up to date.
//
// One node per cluster should run a Watchdog. A second one is harmless, because each write is conditional or
// deduplicated. A Watchdog is not safe for concurrent use.
type Watchdog struct {
	s         *Store
	base      string    // Later or Waits
	started   time.Time // of the first Check, by the server's clock like all times here
	lastCheck time.Time

	delayed   dueIndex
	schedules map[string]*watchedSchedule // recurring schedules, by token
}

// NewWatchdog returns a Watchdog for the stream Later or Waits. It does nothing between calls of Check.
func (s *Store) NewWatchdog(base string) *Watchdog {
	usage := &s.laterUsage
	if base == Waits {
		usage = &s.waitsUsage
	}
	return &Watchdog{s: s, base: base, delayed: s.newDueIndex(usage)}
}

// readInfo returns the state of the stream. WAITS has no schedules to count.
func (w *Watchdog) readInfo(ctx context.Context) (*laterInfo, error) {
	if w.base == Later {
		return w.s.inspectLater(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	info, err := read.CurrentInfo(ctx, w.s.JS, w.delayed.stream)
	if err != nil {
		return nil, err
	}
	return &laterInfo{StreamInfo: *info}, nil
}

// Check restarts whatever was already overdue at the previous Check. The server answered then, so it has had the time
// since to catch up, even after an outage.
func (w *Watchdog) Check(ctx context.Context) error {
	info, err := w.readInfo(ctx)
	if err != nil {
		return err
	}
	if c := info.Config; w.started.IsZero() && (c.MaxAge > 0 || c.MaxMsgs > 0 || c.MaxMsgsPerSubject > 0) {
		w.s.Log.Warn("the stream of delayed messages has an age or message limit, which drops messages and schedules",
			"fix", "nats stream edit "+c.Name+" --max-age=0 --max-msgs=-1 --max-msgs-per-subject=-1", risk.Attr())
	}
	horizon := w.lastCheck.Add(-firingTime)
	w.started, w.lastCheck = cmp.Or(w.started, info.TimeStamp), info.TimeStamp
	if w.delayed.resetIfOutdated(info.State, len(w.schedules)) {
		w.schedules = map[string]*watchedSchedule{}
	}
	if err := w.delayed.update(ctx, info.State, w.indexSchedule); err != nil {
		return err
	}
	restarted, err := w.delayed.restartOverdue(ctx, horizon)
	if restarted > 0 {
		w.s.Log.Warn("restarted overdue delayed messages; NATS may have been out of storage",
			"stream", w.delayed.stream, "messages", restarted)
	}
	return errors.Join(err, w.restartSchedules(ctx, info, horizon), w.adjustRetention(ctx, info))
}

// indexSchedule records a message of LATER if it is a recurring schedule or says when the next tick of one is due.
func (w *Watchdog) indexSchedule(m read.Message) {
	token, record, _ := strings.Cut(w.s.scheduleToken(m.Subject), ".")
	if m.Header.Get(wire.HeaderSchedule) != "" && m.Subject == w.s.names.ScheduleSubject(token) {
		w.schedules[token] = watchSchedule(m)
	} else if schedule := w.schedules[token]; schedule != nil && record == wire.NextTickRecord {
		schedule.applyRecord(m)
	}
}

// adjustRetention changes the retention of the schedules whose share of LATER has changed.
func (w *Watchdog) adjustRetention(ctx context.Context, info *laterInfo) error {
	for _, token := range slices.Sorted(maps.Keys(w.schedules)) {
		schedule := w.schedules[token]
		if !info.needsNewRetention(schedule.header, schedule.tickSize, schedule.lastTick) {
			continue
		}
		m, ok, err := w.loadSchedule(ctx, token)
		if ok {
			err = w.s.changeRetention(ctx, info, m)
		}
		if errors.Is(err, errCannotExpire) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// loadSchedule reads an indexed schedule. If it has been removed or replaced, loadSchedule drops it from the index and
// returns false.
func (w *Watchdog) loadSchedule(ctx context.Context, token string) (read.Message, bool, error) {
	m, _, err := read.Get(ctx, w.s.NC, w.s.Stream(Later), read.Query{LastBySubj: w.s.names.ScheduleSubject(token)})
	if err != nil {
		return m, false, fmt.Errorf("read schedule %s: %w", wire.Unescape(token), err)
	}
	if m.Seq != w.schedules[token].seq {
		delete(w.schedules, token)
		return m, false, nil
	}
	return m, true, nil
}

// replacementFor returns a copy of a delayed message or schedule that the server accepts only while the original is
// still stored. It can therefore neither revive a canceled message nor overwrite a newer one.
func replacementFor(m read.Message) *nats.Msg {
	header := nats.Header{jetstream.ExpectedLastSubjSeqHeader: {strconv.FormatUint(m.Seq, 10)}}
	for name, values := range m.Header {
		if strings.HasPrefix(name, wire.HeaderSchedule) || !wire.IsNATSHeader(name) && headers.IsValid(name) {
			header[name] = values
		}
	}
	return &nats.Msg{Subject: m.Subject, Header: header, Data: m.Data}
}

// replace publishes a result of replacementFor. It is not an error if the original is gone.
func (s *Store) replace(ctx context.Context, m *nats.Msg) error {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	if _, err := s.publishOnce(ctx, m); !natsio.IsRevisionConflict(err) {
		return err
	}
	return nil
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

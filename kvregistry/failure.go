package kvregistry

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/kvregistry/internal/detector"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// startActions carries out the detector's actions in the background and reports each back to the loop.
func (l *loop) startActions(actions []detector.Action) {
	for _, a := range actions {
		l.wg.Go(func() {
			switch a.Kind {
			case detector.Probe:
				l.probeMember(a)
				return
			case detector.CheckServer:
				a.Server = l.checkServer(a.Member)
			case detector.Suspect:
				a.Failed = l.suspectMember(a) != nil
			case detector.Vouch:
				l.vouchFor(a.Member)
			case detector.DeclareDead:
				a.Failed = l.declareDead(a) != nil
			}
			sendOrCancel(l.ctx, l.done, a)
		})
	}
}

// probeMember reports the result of a probe to the loop, and after a timeout also a reply that still arrives.
func (l *loop) probeMember(a detector.Action) {
	sent := time.Now()
	answer, timedOut := l.prober.probeWithGrace(l.ctx, a.Member.Token, a.BusyUntil, func(answer detector.Answer) {
		missed := a
		missed.Answer = answer
		sendOrCancel(l.ctx, l.done, missed)
	})
	switch {
	case !timedOut:
		a.Answer = answer
	case answer == detector.Alive:
		a.Kind, a.Since = detector.LateReply, sent
	default:
		return
	}
	sendOrCancel(l.ctx, l.done, a)
}

// checkServer returns the condition of the NATS server that an unresponsive member names in its heartbeat.
func (l *loop) checkServer(m wire.Member) detector.ServerStatus {
	h, err := l.store.LastBeat(l.ctx, m.ID)
	switch {
	case err != nil:
		l.memberLog(m).Info("cannot read the heartbeat of an unresponsive member", "err", err)
		return detector.ServerUnknown
	case h.Token != m.Token: // a member behind an isolated server cannot write its heartbeat
		return detector.ServerIsolated
	case h.Server == "", h.Server == l.nc.ConnectedServerId():
		return detector.ServerShared
	}
	status := l.prober.probeServer(l.ctx, h)
	if status != detector.ServerUp {
		l.memberLog(m).Info("member is unresponsive, and its NATS server may have failed")
	}
	return status
}

// suspectMember writes a suspicion into a member's record.
func (l *loop) suspectMember(a detector.Action) error {
	m := a.Member
	suspected := m.With(map[string]any{"suspect": l.cfg.Node, "seen_ms": clock.Of(l.nc).FromLocal(a.Since).UnixMilli()})
	_, err := l.store.Put(l.ctx, m.ID, suspected, 0, m.Revision)
	l.logRecordWrite(l.memberLog(m), err, slog.LevelInfo, "member is unresponsive and suspected")
	return err
}

// vouchFor clears the suspicion in the record of a member that answers a probe within its grace period.
func (l *loop) vouchFor(m wire.Member) {
	ctx, cancel := context.WithTimeout(l.ctx, time.Duration(m.Grace)*time.Millisecond)
	defer cancel()
	if !l.prober.awaitReply(ctx, m.Token) {
		return
	}
	_, err := l.store.Put(l.ctx, m.ID, m.With(map[string]any{"suspect": "", "seen_ms": 0}), 0, m.Revision)
	l.logRecordWrite(l.memberLog(m).With("suspected_by", m.Suspect), err, slog.LevelInfo, "member is suspected, but responds to this node")
}

// declareDead ends a member's incarnation by writing the state "lost" into its record. The write expects the revision
// of the suspicion, so it fails if the member has refuted it in the meantime.
func (l *loop) declareDead(a detector.Action) error {
	m := a.Member
	reason := wire.Crashed
	if a.Answer == detector.Silent {
		reason = wire.Hung
	}
	seen := clock.Of(l.nc).FromLocal(a.Since).UnixMilli()
	if m.Seen > 0 { // the monitor that suspected it may have noticed the failure earlier
		seen = min(seen, m.Seen)
	}
	dead := m.With(map[string]any{
		"state": wire.Lost, "reason": reason, "seen_ms": seen, "marked_ms": clock.Of(l.nc).Now().UnixMilli(),
	})
	_, err := l.store.Put(l.ctx, m.ID, dead, time.Duration(m.Forget)*time.Second, m.Revision)
	l.logRecordWrite(l.memberLog(m).With("reason", reason), err, slog.LevelWarn, "member declared dead")
	return err
}

// publishUnreachable passes on which members this node cannot reach, and warns of each once.
func (l *loop) publishUnreachable() {
	ids := l.detector.ListUnreachable()
	known, _ := l.unreachable.Load().([]string)
	if slices.Equal(ids, known) {
		return
	}
	l.unreachable.Store(ids)
	for _, id := range ids {
		if !slices.Contains(known, id) {
			l.log.Warn("member is running, but this node cannot reach it: check the routes between the NATS servers", "member", id)
		}
	}
}

func (l *loop) memberLog(m wire.Member) *slog.Logger {
	return l.log.With("member", m.ID, "incarnation", m.Incarnation)
}

// logRecordWrite logs msg if the write to a member's record succeeded, and the error otherwise.
func (l *loop) logRecordWrite(log *slog.Logger, err error, level slog.Level, msg string) {
	if err != nil {
		log.Info("cannot update the record of an unresponsive member", "err", err)
		return
	}
	log.Log(l.ctx, level, msg)
}

package kvregistry

import (
	"context"
	"log/slog"
	"time"

	"github.com/catga/catga-go/internal/natsconn"
	"github.com/catga/catga-go/kvregistry/internal/detector"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

const (
	// These delay the suspicion of a member whose NATS server has failed. The clients of a dead server must find
	// another one, whereas a server that has lost its routes restores them after about a second.
	serverDownAllowance = 10 * time.Second
	routesLostAllowance = 2 * time.Second
)

// startActions carries out the detector's actions in the background and reports each back to the loop.
func (l *loop) startActions(actions []detector.Action) {
	for _, a := range actions {
		l.wg.Go(func() {
			switch a.Kind {
			case detector.Probe:
				a.Answer = l.prober.probe(l.ctx, a.Member.Token)
			case detector.Suspect:
				l.suspectMember(a)
			case detector.DeclareDead:
				l.declareDead(a)
			}
			sendOrCancel(l.ctx, l.done, a)
		})
	}
}

// suspectMember writes a suspicion into a member's record, unless the member's NATS server may be at fault.
func (l *loop) suspectMember(a detector.Action) {
	m := a.Member
	log := l.memberLog(m)
	h, err := l.store.LastBeat(l.ctx, m.ID)
	if err != nil {
		log.Info("cannot read the heartbeat of an unresponsive member", "err", err)
		return
	}
	if time.Since(a.Since) < l.prober.serverAllowance(l.ctx, m.Token, h) {
		log.Info("member is unresponsive; waiting because its NATS server may have failed")
		return
	}
	suspected := m.With(map[string]any{"suspect": l.cfg.Node, "seen_ms": a.Since.UnixMilli()})
	err = l.store.Put(l.ctx, m.ID, suspected, 0, m.Revision)
	logRecordWrite(log, err, "member is unresponsive and suspected")
}

// declareDead ends a member's incarnation by writing the state "lost" into its record. The write expects the revision
// of the suspicion, so it fails if the member has refuted it in the meantime.
func (l *loop) declareDead(a detector.Action) {
	m := a.Member
	reason := wire.Crashed
	if a.Answer == detector.Silent {
		reason = wire.Hung
	}
	seen := a.Since.UnixMilli()
	if m.Seen > 0 { // the monitor that suspected it may have noticed the failure earlier
		seen = min(seen, m.Seen)
	}
	dead := m.With(map[string]any{
		"state": wire.Lost, "reason": reason, "seen_ms": seen, "marked_ms": time.Now().UnixMilli(),
	})
	err := l.store.Put(l.ctx, m.ID, dead, time.Duration(m.Forget)*time.Second, m.Revision)
	logRecordWrite(l.memberLog(m).With("reason", reason), err, "member declared dead")
}

func (l *loop) memberLog(m wire.Member) *slog.Logger {
	return l.log.With("member", m.ID, "incarnation", m.Incarnation)
}

// logRecordWrite logs msg if the write to a member's record succeeded, and the error otherwise.
func logRecordWrite(log *slog.Logger, err error, msg string) {
	if err != nil {
		log.Info("cannot update the record of an unresponsive member", "err", err)
		return
	}
	log.Info(msg)
}

// serverAllowance returns how long a member may be unresponsive because of the NATS server named in its heartbeat.
// There is no allowance if another member on that server answers. Otherwise, a NATS greeting at the server's address
// means that it may only have lost its routes (behind a load balancer, the greeting may come from another server), and
// no greeting means that it is down.
func (p *prober) serverAllowance(ctx context.Context, token string, h wire.Heartbeat) time.Duration {
	switch {
	case h.Token != token: // no heartbeat, so the server is unknown
		return routesLostAllowance
	case h.Server == "", h.Server == p.nc.ConnectedServerId():
		return 0
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := p.nc.RequestWithContext(limited, p.cluster.ServerProbe(h.Server), p.encodePayload()); err == nil {
		return 0
	}
	if !natsconn.Greets(ctx, h.Addr, probeTimeout) {
		return serverDownAllowance
	}
	return routesLostAllowance
}

package presence

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// Only members run the failure detector, so nobody reports the death of the last one. An observer therefore probes a
// member whose beacon is overdue, and marks its own copy. maxSilence and probeTimeout add up to less than 30 s.
const (
	maxSilence    = maxBeaconInterval + 500*time.Millisecond
	probeTimeout  = 2 * time.Second
	probeInterval = 3 * time.Second // It also precedes the first probe of a member that has never answered.
)

// recordContact clears the mark of a peer that has sent a message.
func (p *peer[T]) recordContact(now time.Time) {
	p.overdueAt = now.Add(maxSilence)
	p.isSilent = false
	p.updateUnready()
}

func (p *peer[T]) updateUnready() { p.setUnready(p.isUnreadyInView || p.isSilent) }

// detectSilence probes a peer whenever it is overdue, until the peer is gone.
func (d *Directory[T]) detectSilence(ctx context.Context, p *peer[T]) {
	for ctx.Err() == nil {
		d.mu.RLock()
		remaining := time.Until(p.overdueAt)
		d.mu.RUnlock()

		if remaining > 0 {
			natsio.Sleep(ctx, remaining)
			continue
		}

		if d.confirmSilence(ctx, p) {
			d.markSilent(p)
		}
		natsio.Sleep(ctx, natsio.PacerOf(d.nc).Stretch(ctx, probeInterval))
	}
}

// confirmSilence reports whether a probe has failed although this node can use NATS.
func (d *Directory[T]) confirmSilence(ctx context.Context, p *peer[T]) bool {
	reconnects := d.nc.Stats().Reconnects
	errorBefore := d.nc.LastError()
	if !drainLink(ctx, d.nc) { // The probe must not spend its timeout behind other messages of this node.
		return false
	}

	deadline := time.Now().Add(probeTimeout)
	_, err := d.fetchPage(ctx, p, pageRequest{}, probeTimeout)
	if err == nil || errors.Is(err, natsio.ErrDenied) {
		return false
	}
	natsio.Sleep(ctx, time.Until(deadline)) // A probe fails immediately while the member reconnects.

	// The connection keeps only its latest error, so the denial of another request can hide the denial of this one.
	errorAfter := d.nc.LastError()
	mayBeDenied := errors.Is(errorAfter, nats.ErrPermissionViolation) && !errors.Is(errorAfter, errorBefore)
	hasStayedConnected := drainLink(ctx, d.nc) && d.nc.Stats().Reconnects == reconnects
	return hasStayedConnected && !mayBeDenied && !d.node.View().Stale
}

func (d *Directory[T]) markSilent(p *peer[T]) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(p.overdueAt) { // Another message has arrived during the probe.
		return
	}

	p.isSilent = true
	p.updateUnready()
	d.checkSynced()
}

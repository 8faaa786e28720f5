package presence

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	minBeaconInterval = time.Second      // The interval starts here after a change, and doubles.
	maxBeaconInterval = 27 * time.Second // See maxSilence.
	maxMessageBytes   = 256 << 10
	backlogRetention  = 30 * time.Second // after changes were last announced or fetched
)

// announceChange wakes the publisher. Without one, the changes are dropped, because others will start with a snapshot.
// The caller holds d.mu.
func (d *Directory[T]) announceChange() {
	if !d.isPublishing {
		d.journal.trimBacklog(0)
	}
	d.changed.raise()
}

func (d *Directory[T]) setPublishing(isPublishing bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isPublishing = isPublishing
}

// publishChanges broadcasts changes and beacons. It repeats nothing, because the next message reveals a loss. The changes
// that are made during one broadcast share the next.
func (d *Directory[T]) publishChanges(ctx context.Context) {
	d.setPublishing(true)
	defer d.setPublishing(false)

	t := &throttle{spent: newSignal(), widened: newSignal()}
	d.tasks.Go(func() { d.confirmBroadcasts(ctx, t) })

	interval := minBeaconInterval
	beacon := time.NewTimer(interval)
	defer beacon.Stop()

	for {
		d.sendBatch(ctx, t)
		beacon.Reset(interval)

		select {
		case <-d.changed:
			interval = minBeaconInterval
		case <-beacon.C:
			interval = min(2*interval, maxBeaconInterval)
		case <-ctx.Done():
			return
		}
	}
}

func (d *Directory[T]) sendBatch(ctx context.Context, t *throttle) {
	available := d.awaitWindow(ctx, t)
	b, isLast := d.takeBatch(min(available, d.messageLimit()))
	if isLast {
		t.delay = 0
	}

	b.Node = d.node.ID()
	b.Incarnation = d.ownIncarnation()
	data := encodeMessage(b)
	if err := d.nc.Publish(d.names.PresenceChanges(d.name), data); err != nil {
		d.log.Debug("cannot broadcast changes; other nodes will fetch a snapshot", "err", err)
		return
	}

	if len(b.Changes) > 0 { // An idle directory needs no confirmations.
		t.spend(len(data))
	}
	if d.needsConfirmation(t) {
		t.spent.raise()
	}
}

// takeBatch returns about limit bytes of changes. With a limit of 0, it returns a beacon that announces all unsent changes,
// and each reader fetches them at its own pace.
func (d *Directory[T]) takeBatch(limit int) (b batch, isLast bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	switch {
	case limit == 0:
		d.journal.skipUnsent()
		d.backlogUsedAt = time.Now()
	case time.Since(d.backlogUsedAt) > backlogRetention:
		d.journal.isRetaining = false
	}

	b = d.journal.takeBatch(limit)
	d.changed.clear()
	if d.journal.unsent > 0 {
		d.changed.raise()
	}
	return b, d.journal.unsent == 0
}

// servePage runs on the goroutine of its subscription, so a directory serves one page at a time however many nodes ask.
func (d *Directory[T]) servePage(ctx context.Context, m *nats.Msg) {
	var q pageRequest
	if m.Reply == "" || json.Unmarshal(m.Data, &q) != nil {
		return
	}
	if q.Query != nil {
		d.serveQuery(ctx, m, *q.Query)
		return
	}

	p := d.readPage(q)
	p.Incarnation = d.ownIncarnation()
	data := encodeMessage(p)
	_ = m.Respond(data) // The caller asks again.
	d.throttleReplies(ctx, len(data))
}

func (d *Directory[T]) readPage(q pageRequest) page {
	limit := d.messageLimit()
	if q.Limit > 0 {
		limit = min(limit, q.Limit)
	}

	if q.From == 0 {
		d.mu.RLock()
		defer d.mu.RUnlock()
		return d.journal.readPage(q, limit)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.backlogUsedAt = time.Now()
	return d.journal.readBacklog(q.From, limit)
}

// ownIncarnation returns 0 while this node is not a member. It does not come from the view, in which another process can
// have the ID of this node.
func (d *Directory[T]) ownIncarnation() uint64 { return d.node.Self().Incarnation }

func (d *Directory[T]) messageLimit() int { return min(maxMessageBytes, int(d.nc.MaxPayload()/2)) }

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
)

// announceChange wakes the publisher. Without one, the changes are dropped, because others will start with a snapshot.
// The caller holds d.mu.
func (d *Directory[T]) announceChange() {
	if !d.isPublishing {
		d.journal.dropUnsent()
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

	interval := minBeaconInterval
	beacon := time.NewTimer(interval)
	defer beacon.Stop()

	for {
		d.sendBatch()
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

func (d *Directory[T]) sendBatch() {
	limit := d.messageLimit()

	d.mu.Lock()
	b := d.journal.takeBatch(limit)
	d.changed.clear()
	if len(d.journal.unsent) > 0 {
		d.changed.raise()
	}
	d.mu.Unlock()

	b.Node = d.node.ID()
	b.Incarnation = d.ownIncarnation()
	if err := d.nc.Publish(d.names.PresenceChanges(d.name), encodeMessage(b)); err != nil {
		d.log.Debug("cannot broadcast changes; other nodes will fetch a snapshot", "err", err)
	}
}

// servePage runs on the goroutine of its subscription, so a directory serves one page at a time however many nodes ask.
func (d *Directory[T]) servePage(m *nats.Msg) {
	var q pageRequest
	if m.Reply == "" || json.Unmarshal(m.Data, &q) != nil {
		return
	}
	if q.Query != nil {
		d.serveQuery(m, *q.Query)
		return
	}
	limit := d.messageLimit()

	d.mu.RLock()
	p := d.journal.readPage(q, limit)
	d.mu.RUnlock()

	p.Incarnation = d.ownIncarnation()
	_ = m.Respond(encodeMessage(p)) // The caller asks again.
}

// ownIncarnation returns 0 while this node is not a member. It does not come from the view, in which another process can
// have the ID of this node.
func (d *Directory[T]) ownIncarnation() uint64 { return d.node.Self().Incarnation }

func (d *Directory[T]) messageLimit() int { return min(maxMessageBytes, int(d.nc.MaxPayload()/2)) }

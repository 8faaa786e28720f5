package presence

import (
	"bytes"
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/encoding/exactjson"
)

// roster has the members with the directory by ID.
type roster map[string]core.Owner

// peer is another member that has the directory.
type peer[T any] struct {
	*replica[T]
	incarnation uint64
	mayBeBehind signal
	stop        context.CancelFunc
	wasHeard    bool
	err         error     // the result of the latest repair
	pages       pageSizer // Only keepRepairing uses it.

	isUnreadyInView bool
	isSilent        bool      // Only an observer sets it; see detectSilence.
	overdueAt       time.Time // when an observer begins to probe
}

// followMembers applies each view until the node stops.
func (d *Directory[T]) followMembers(ctx context.Context) {
	reconnects := d.nc.Stats().Reconnects
	for {
		d.applyMembers(ctx, *d.members.Load())

		select {
		case <-d.membersChanged:
		case <-ctx.Done():
			return
		}

		latest := d.nc.Stats().Reconnects
		if latest != reconnects && d.nc.IsConnected() {
			reconnects = latest
			d.compareWithPeers()
		}
	}
}

// compareWithPeers sends a beacon and asks for those of the peers, because a reconnect loses messages in both directions.
func (d *Directory[T]) compareWithPeers() {
	d.changed.raise()

	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		p.overdueAt = time.Now().Add(maxSilence) // The peer may still be reconnecting after the same outage.
		p.mayBeBehind.raise()
	}
}

func (d *Directory[T]) applyMembers(ctx context.Context, members roster) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for id, p := range d.peers {
		if members[id].Incarnation != p.incarnation {
			p.stop()
			p.removeAll()
			delete(d.peers, id)
		}
	}

	for id, m := range members {
		if id != d.own.node && d.peers[id] == nil {
			d.peers[id] = d.startPeer(ctx, m)
		}
	}

	for id, p := range d.peers {
		p.isUnreadyInView = members[id].IsUnready
		p.updateUnready()
	}
	self, isMember := members[d.own.node]
	d.own.setUnready(!isMember || self.IsUnready)
	d.checkSynced()
}

func (d *Directory[T]) startPeer(ctx context.Context, m core.Owner) *peer[T] {
	ctx, stop := context.WithCancel(ctx)
	p := &peer[T]{
		replica:     newReplica(d.table, m.ID),
		incarnation: m.Incarnation,
		mayBeBehind: newSignal(),
		stop:        stop,
		pages:       newPageSizer(),
		overdueAt:   time.Now().Add(probeInterval),
	}

	d.tasks.Go(func() { d.keepRepairing(ctx, p) })
	if !d.isMember {
		d.tasks.Go(func() { d.detectSilence(ctx, p) })
	}
	return p
}

func (d *Directory[T]) checkSynced() {
	if !d.isSynced && d.findAwaited() == nil {
		d.isSynced = true
		close(d.synced)
	}
}

// findAwaited returns one of the peers that Wait waits for, or nil.
func (d *Directory[T]) findAwaited() *peer[T] {
	for _, p := range d.peers {
		isHopeless := p.err != nil && p.isUnready
		if !p.wasHeard && !isHopeless {
			return p
		}
	}
	return nil
}

// receiveBatch ignores an incarnation that is not in the view yet, because its snapshot will include the changes.
func (d *Directory[T]) receiveBatch(m *nats.Msg) {
	if bytes.HasPrefix(m.Data, d.echo) {
		return
	}
	b, err := decodeBatch(m.Data)
	if err != nil {
		return
	}
	changes := d.decodeValues(b.Node, b.Changes)

	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[b.Node]
	if p == nil || p.incarnation != b.Incarnation {
		return
	}
	p.recordContact(time.Now())

	wasComplete := p.isComplete() // Otherwise a repair is running, which continues until the copy is complete.
	p.acceptBatch(b.After, b.Oldest, changes)
	if wasComplete && !p.isComplete() {
		p.mayBeBehind.raise()
	}
}

// acceptBatch lets a new copy begin with a snapshot, because the backlog can be much larger than the current entries.
func (p *peer[T]) acceptBatch(after, oldest uint64, changes []*item[T]) {
	if p.wasHeard || p.hasGap() {
		p.applyOrDefer(after, oldest, changes)
	} else {
		p.applyBatch(after, changes)
	}
}

// decodeValues runs code of the application, so the caller must not hold d.mu.
func (d *Directory[T]) decodeValues(from string, changes []change) []*item[T] {
	items := make([]*item[T], len(changes))
	for i, c := range changes {
		items[i] = &item[T]{id: c.ID, key: c.Key, stamp: c.Stamp}
		if c.isRemoval() {
			continue
		}

		err := exactjson.Unmarshal(c.Value, &items[i].value)
		if err != nil && !d.hasWarned.Swap(true) {
			d.log.Warn("cannot decode the value of a presence entry; use compatible types on all nodes", "from", from, "err", err)
		}
	}
	return items
}

package keys

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

// During an outage, NATS can lose its latest writes or the whole stream. After a reconnect or a failed write, the dispatcher
// stops purging, and reads only what its takeover needs, until a checkpoint finds the stream as it was. Otherwise it starts over.

// position identifies a message, even if NATS loses its latest writes and reuses their sequences.
type position struct {
	seq    uint64
	stored time.Time
}

// noticeReconnect puts the position in doubt if the connection has been reestablished.
func (d *dispatcher) noticeReconnect() {
	if c := d.nc.Stats().Reconnects; c != d.reconnects {
		d.reconnects, d.dirty, d.mayBeRestored = c, true, true
	}
}

// awaitsConfirmation reports whether reading must wait for the next checkpoint. A new message would take the place of
// lastRead, and hide that the sequences before it name other messages now. A takeover must read before it can write.
func (d *dispatcher) awaitsConfirmation() bool {
	return d.mayBeRestored && d.cursor >= d.previous.horizon()
}

// findDoubtfulPosition returns the last message that NATS may have lost without losing the checkpoint, or the zero value. The
// compare-and-swap of the next checkpoint would not reveal that loss.
func (d *dispatcher) findDoubtfulPosition() position {
	if !d.mayBeRestored || d.lastRead.seq < d.revision {
		return position{}
	}
	return d.lastRead
}

// confirmPosition returns errRolledBack unless the stream still has a message. If it was merely dropped, the takeover that
// follows does no harm.
func (d *dispatcher) confirmPosition(ctx context.Context, p position) error {
	if p.seq == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m, ok, err := read.Get(ctx, d.nc, d.stream, read.Query{Seq: p.seq})
	if err == nil && (!ok || !m.Time.Equal(p.stored)) {
		return errRolledBack
	}
	return err
}

// readEpoch returns when the stream was created. See assignment.Epoch.
func (d *dispatcher) readEpoch(ctx context.Context) (int64, error) {
	info, err := read.CurrentInfo(ctx, d.js, d.stream)
	if err != nil {
		return 0, err
	}
	return info.Created.UnixNano(), nil
}

// confirmEpoch returns errRolledBack if the stream has been created anew since the takeover.
func (d *dispatcher) confirmEpoch(ctx context.Context) error {
	epoch, err := d.readEpoch(ctx)
	if err == nil && epoch != d.epoch {
		return errRolledBack
	}
	return err
}

package state

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/wire"
)

// A call with Send waits until the relay has deleted its rows. It does not send them itself, so the rows keep their order, and
// those of concurrent callers share the round trips of one page. The deletion is the only sign that a relay on any node gives.

const (
	// maxRelayWait limits how long a call waits for its rows.
	maxRelayWait = time.Second
	// A call reads the outbox again after a share of the time that it has waited, within these bounds.
	rowPollDivisor         = 3
	minRowPoll, maxRowPoll = time.Millisecond, 100 * time.Millisecond
	// blockedAge is the age from which the oldest row may be one that later rows pass.
	blockedAge = 100 * time.Millisecond
)

// awaitRelay returns when the rows of a stored transaction have left the outbox, or when the call must not wait any longer. It
// reports no error, because the change is stored and the relay continues.
func (b *bucket) awaitRelay(ctx context.Context, tx transaction) {
	if len(tx.rows) == 0 {
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxRelayWait)
	defer cancel()

	relay := b.shared.outbox.relay
	pageEnd := relay.pageEnd.Load()
	for {
		delay := natsio.DelayByAge(time.Since(began), rowPollDivisor, minRowPoll, maxRowPoll)
		if delay == maxRowPoll { // The relay may have left since the commit, of which an observer gets no notification.
			b.shared.outbox.committed.notify()
		}
		if !awaitNextPoll(ctx, delay, pageEnd) {
			return
		}

		pageEnd = relay.pageEnd.Load() // A page that ends during the read must not be missed.
		unsent, err := b.findUnsent(ctx, tx)
		if err != nil { // Only the deadline ends the wait, so that an early return means that the rows were sent.
			continue
		}
		if len(unsent) == 0 {
			return
		}
		tx.rows = unsent
	}
}

// awaitNextPoll waits for delay, and returns false if ctx is done first. While this node is relaying a page, it waits for the
// end of that page instead: earlier reads would find nothing new, and only slow the relay down.
func awaitNextPoll(ctx context.Context, delay time.Duration, pageEnd *chan struct{}) bool {
	if pageEnd == nil {
		return natsio.Sleep(ctx, delay)
	}

	select {
	case <-*pageEnd:
	case <-time.After(maxRowPoll):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// findUnsent returns the rows of tx that may still be in the outbox. Normally the oldest row answers that, and all callers
// share its read.
func (b *bucket) findUnsent(ctx context.Context, tx transaction) ([]*nats.Msg, error) {
	p, err := b.readPage(ctx, pageKey{filter: b.subject + wire.OutboxRowPrefix + ">", size: 1})
	if err != nil || len(p.messages) == 0 {
		return nil, err
	}

	oldest := p.messages[0]
	switch {
	case tx.end == 0:
	case oldest.Seq > tx.end:
		return nil, nil
	case clock.Of(b.nc).Since(oldest.Time) < blockedAge:
		return tx.rows, nil
	}

	// The rows of a call usually leave together, so the last one stands for the others while it is there.
	last := len(tx.rows) - 1
	if unsent, err := b.findStored(ctx, tx.rows[last:]); err != nil || len(unsent) > 0 {
		return tx.rows, err
	}
	return b.findStored(ctx, tx.rows[:last])
}

// findStored returns those of the rows that the store has.
func (b *bucket) findStored(ctx context.Context, rows []*nats.Msg) ([]*nats.Msg, error) {
	stored := make([]*nats.Msg, len(rows))
	err := flight.ForEach(parallelKeys, len(rows), func(i int) error {
		m, err := b.readKey(ctx, latestKey{subject: rows[i].Subject})
		if m.Seq != 0 {
			stored[i] = rows[i]
		}
		return err
	})
	return slices.DeleteFunc(stored, func(row *nats.Msg) bool { return row == nil }), err
}

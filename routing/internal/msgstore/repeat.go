package msgstore

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// This file decides whether the row of an outbox may become a delayed message. It has no clock and does no I/O.
//
// A relay repeats a row if it fails before deleting it, or if a second relay has read it too. The deduplication of NATS cannot
// protect the successor of such a row: it lasts for two minutes, and a restart forgets the messages that were removed. Instead,
// a delayed message names its row, and leaves a receipt with that name when it is replaced or canceled.

// The tolerances are how far the timestamps of rows and messages may contradict their true order. They come from different
// clocks, so they must not decide between calls that follow each other closely.
const minClockTolerance, clockTolerance = 100 * time.Millisecond, time.Second

// rowOf returns the row that a delayed message or a receipt names, or the zero Row.
func rowOf(h nats.Header) wire.Row { return wire.ParseRow(h.Get(wire.HeaderRow)) }

// covers reports whether row is mark, or precedes it in the same outbox. An outbox that was restored or recreated reuses its
// IDs, which only the times reveal.
func covers(mark, row wire.Row) bool {
	switch {
	case mark.Outbox != row.Outbox:
		return false
	case mark.ID == row.ID:
		return mark.Time.Equal(row.Time)
	}
	return row.ID < mark.ID && !row.Time.After(mark.Time.Add(clockTolerance))
}

// isOutdated reports whether the pending message comes from another source, and was sent after row was written. That protects it
// from a row that has fired, and so has no receipt. A row cannot fire before its delay, which leaves space for the tolerance.
func isOutdated(row wire.Row, delay time.Duration, pending nats.Header) bool {
	other := rowOf(pending)
	// The relay of an earlier release names no row, so its message may be the predecessor, however late it was sent.
	mayBeSameOutbox := other.Outbox == row.Outbox || pending.Get(wire.HeaderRow) == ""
	if row.Time.IsZero() || mayBeSameOutbox {
		return false
	}

	sent := other.Time
	if sent.IsZero() {
		sent = time.Unix(0, acceptedAt(pending))
	}
	tolerance := min(max(delay, minClockTolerance), clockTolerance)
	return !sent.Before(row.Time.Add(tolerance))
}

// listReceipts returns the receipts that make the displaced rows obsolete, at most one per outbox. stored is a receipt that
// exists, or the zero Row.
func listReceipts(displaced []wire.Row, stored wire.Row) (receipts []wire.Row) {
	for _, row := range displaced {
		if row.Outbox == "" || covers(stored, row) {
			continue
		}

		i := slices.IndexFunc(receipts, func(other wire.Row) bool { return other.Outbox == row.Outbox })
		if i < 0 {
			receipts = append(receipts, row)
		} else if !covers(receipts[i], row) {
			receipts[i] = row
		}
	}
	return receipts
}

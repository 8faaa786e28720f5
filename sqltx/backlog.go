package sqltx

import (
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/vitals"
)

// This file estimates the age of the oldest row of an outbox. It has no clock and does no I/O.
//
// Rows have no timestamp, but their IDs increase. A row is therefore about as old as the first reading in which the
// newest ID had reached it.

// maxWatermarks bounds the memory of a backlog that keeps growing.
const maxWatermarks = 1024

// watermark is the time at which an ID was first seen as the newest.
type watermark struct {
	id int64
	at time.Time
}

// backlog is the history of the readings of one outbox.
type backlog struct {
	hasRead     bool
	lastRead    time.Time // or the start of the monitor, until hasRead is set
	oldest      int64     // 0 if the outbox is empty
	oldestSince time.Time
	watermarks  []watermark // The first one covers the oldest row.
}

// recordReading takes the lowest and the highest ID in the outbox, which are 0 if it is empty.
func (b *backlog) recordReading(oldest, newest int64, now time.Time) {
	b.hasRead = true
	b.lastRead = now
	if oldest != b.oldest {
		b.oldest = oldest
		b.oldestSince = now
	}
	if oldest == 0 {
		b.watermarks = nil
		return
	}

	b.watermarks = slices.DeleteFunc(b.watermarks, func(w watermark) bool { return w.id < oldest })
	if len(b.watermarks) == maxWatermarks {
		b.halveWatermarks()
	}
	if n := len(b.watermarks); n == 0 || b.watermarks[n-1].id < newest {
		b.watermarks = append(b.watermarks, watermark{max(oldest, newest), now})
	}
}

// halveWatermarks keeps every other watermark, which makes some rows look younger.
func (b *backlog) halveWatermarks() {
	half := len(b.watermarks) / 2
	for i := range half {
		b.watermarks[i] = b.watermarks[2*i]
	}
	b.watermarks = b.watermarks[:half]
}

func (b *backlog) report(now time.Time) vitals.OutboxReport {
	r := vitals.OutboxReport{HasRead: b.hasRead, SinceRead: now.Sub(b.lastRead)}
	if b.oldest != 0 {
		r.Oldest = b.lastRead.Sub(b.watermarks[0].at)
		r.Stalled = b.lastRead.Sub(b.oldestSince)
	}
	return r
}

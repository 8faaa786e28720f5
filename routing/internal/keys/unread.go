package keys

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
)

// A full dispatcher leaves later messages in the stream. The server can count them, but their kind is in a header. Each
// report and each sample of the backlog therefore reads a further part of them, and until then they count toward no kind.

const (
	reportScanTime = 100 * time.Millisecond // A node that takes a second to report counts as silent.
	blockedAfter   = 10 * time.Second       // how long an unread message waits before its dispatcher is reported as full
)

// blockage describes a dispatcher that has been full for a while.
type blockage struct {
	kind   string // the kind with the most unfinished keys or lanes
	unread int
}

// CountBlocked returns how many messages waited behind this node's full dispatchers at the last report, by the kind that
// fills them.
func (k *Keys) CountBlocked() map[string]int {
	all := map[string]int{}
	for i := range k.dispatchers {
		if d := k.dispatchers[i].Load(); d != nil {
			if b := d.blockage.Load(); b != nil {
				all[b.kind] += b.unread
			}
		}
	}
	for _, lanes := range k.laneSets {
		for kind, n := range lanes.CountBlocked() {
			all[kind] += n
		}
	}
	return all
}

// addUnread adds the messages that full dispatchers have left in the stream. It reads their kinds for at most scanTime.
func (k *Keys) addUnread(ctx context.Context, all waiting.Backlogs, scanTime time.Duration) {
	var full []*dispatcher
	k.visitDispatchers(ctx, func(d *dispatcher) {
		if d.isFull() || len(d.unread) > 0 {
			full = append(full, d)
		} else {
			d.blockage.Store(nil)
		}
	})
	limited, cancel := context.WithTimeout(ctx, scanTimeLimit)
	defer cancel()
	for _, d := range full {
		if unread := d.measureUnread(limited); k.kind != "" {
			all.Add(k.kind, unread)
		}
	}
	if k.kind != "" {
		return
	}
	scanning, stop := context.WithTimeout(ctx, scanTime)
	defer stop()
	for _, d := range full {
		d.classifyUnread(scanning)
		d.loop.Visit(ctx, func() {
			for _, b := range d.unread {
				all.AddAll(b.kinds)
			}
		})
	}
}

// measureUnread has the server count the unread messages, and updates d.blockage. It runs outside the event loop.
func (d *dispatcher) measureUnread(ctx context.Context) waiting.Backlog {
	q, counted := read.Query{NextBySubj: d.subject()}, 0
	if !d.loop.Visit(ctx, func() { q.Seq, counted = d.cursor+1, d.unread.total() }) {
		return waiting.Backlog{}
	}
	n, first, err := read.Count(ctx, d.nc, d.stream, q) // After an error, n is a lower bound.
	d.loop.Visit(d.ctx, func() {
		if err == nil && n < counted { // Messages were dropped.
			d.unread = nil
		}
		if n > 0 && d.clock.Since(first.Time) > blockedAfter {
			d.blockage.Store(&blockage{kind: d.findFillingKind(), unread: n})
		} else if err == nil {
			d.blockage.Store(nil)
		}
	})
	return waiting.Backlog{Messages: n, Oldest: first.Time.UTC()}
}

// classifyUnread extends d.unread until ctx is done or a read fails. It runs outside the event loop.
func (d *dispatcher) classifyUnread(ctx context.Context) {
	q := read.Query{NextBySubj: d.subject(), Batch: d.pageSize, MaxBytes: d.pageBytes}
	next := func() uint64 { return max(d.cursor, d.unread.last()) + 1 }
	var page []read.Message
	addPage := func() {
		for _, m := range page {
			if q.Seq <= next() && next() <= m.Seq { // A concurrent report may have discarded or extended the counts.
				d.unread = d.unread.with(m)
			}
		}
		q.Seq = next()
	}
	for d.loop.Visit(ctx, addPage) {
		var err error
		if page, err = read.Page(ctx, d.nc, d.stream, q); err != nil || len(page) == 0 {
			return
		}
	}
}

// findFillingKind returns the kind with the most unfinished keys or lanes.
func (d *dispatcher) findFillingKind() string {
	heads := map[string]int{}
	for _, m := range d.queues.delayed {
		heads[m.kind]++
	}
	kind, most := d.kind, -1
	for _, k := range d.queues.kinds {
		if n := heads[k.name] + k.eligible() + k.running; n > most {
			kind, most = k.name, n
		}
	}
	return kind
}

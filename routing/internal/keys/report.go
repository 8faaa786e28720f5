package keys

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/internal/inspect/overview"
	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/routing/stats"
)

const (
	maxReportedKeys   = 200    // keeps a node's report well below the maximum size of a NATS message
	hotKeyBacklog     = 10_000 // queued messages of one key that cause a warning
	hotKeyLogInterval = 5 * time.Minute
)

// describe returns the state of the head of a key, on which listings and counts are based.
func (m *message) describe() waiting.Entry {
	return waiting.Entry{Seq: m.seq, Failures: m.failures, Due: m.retryAt.UTC(), Assigned: m.isAssigned()}
}

// describeInDetail adds the details for an overview. A checkpoint does not say when the failures began.
func (d *dispatcher) describeInDetail(m *message) waiting.Message {
	failure := cmp.Or(m.failure, &waiting.Failure{Since: d.loadedAt.UTC()})
	return waiting.Message{Entry: m.describe(), Kind: m.kind, Stored: m.stored.UTC(), Failure: *failure}
}

// tally counts the messages in the key queues, in the order of keyQueues.kinds.
func (d *dispatcher) tally() []waiting.Tally {
	all := make([]waiting.Tally, len(d.queues.kinds))
	for _, m := range d.queues.keys {
		all[d.queues.forKind(m.kind).index].Add(d.describeInDetail(m))
		for _, q := range m.rest {
			all[q.kind].AddQueued(1, q.stored)
		}
	}
	return all
}

// keyedBacklog includes the assigned messages, which may still wait for a handler slot. Most of them are running, so
// their age counts only if no other message is ready.
func keyedBacklog(t waiting.Tally) waiting.Backlog {
	return waiting.Backlog{Messages: t.Ready.Messages + t.Assigned.Messages, Oldest: cmp.Or(t.Ready.Oldest, t.Assigned.Oldest)}
}

// Report adds the partitions and lanes that this node dispatches to its answer.
func (k *Keys) Report(ctx context.Context, a *overview.Answer) {
	a.Keyed = waiting.Backlogs{}
	a.KeyedPast = k.history.Past(time.Now())
	var keys []overview.Key
	k.visitDispatchers(ctx, func(d *dispatcher) {
		for i, t := range d.tally() {
			waiting.Backlogs(a.Keyed).Add(d.queues.kinds[i].name, keyedBacklog(t))
			overview.AddRetries(a, d.queues.kinds[i].name, overview.RetriesOf(t))
		}
		for _, m := range d.queues.keys {
			keys = overview.AppendKey(keys, m.key, d.describeInDetail(m), len(m.rest)+1)
		}
	})
	k.addUnread(ctx, a.Keyed, reportScanTime)
	keys = overview.SelectKeys(keys)
	slices.SortStableFunc(keys, func(a, b overview.Key) int {
		return cmp.Or(min(b.Attempts, 1)-min(a.Attempts, 1), b.Waiting.Messages-a.Waiting.Messages)
	})
	for _, key := range keys[:min(len(keys), maxReportedKeys)] {
		key.Key = meter.TruncateText(key.Key)
		a.Keys = append(a.Keys, key)
	}
	for _, lanes := range k.laneSets {
		unread := waiting.Backlogs{}
		lanes.addUnread(ctx, unread, 0)
		lanes.visitDispatchers(ctx, func(d *dispatcher) {
			f := d.describeLanes()
			f.Waiting = f.Waiting.Plus(unread[d.kind])
			for _, t := range d.tally() { // There is one kind.
				f.NewestAssigned = t.NewestAssigned
				overview.AddRetries(a, d.kind, overview.RetriesOf(t))
			}
			a.Flows = append(a.Flows, f)
		})
	}
}

// describeLanes returns the backlog of the lanes, the largest of them, and the limit that holds them back.
func (d *dispatcher) describeLanes() overview.Flow {
	q, limit := d.lanes, d.laneLimit()
	f := overview.Flow{
		Kind: d.kind, Dispatcher: d.Node, Rate: limit.Rate, Per: limit.Per, ClusterLimit: limit.Concurrency,
		Held: q.held, Running: d.queues.forKind(d.kind).running,
	}
	for _, m := range d.View().Handlers(d.kind) {
		if m.Lanes[d.kind] == 0 {
			f.Unlimited = append(f.Unlimited, m.ID)
		}
	}
	largestFirst := func(a, b overview.Lane) int {
		return cmp.Or(b.Waiting.Messages-a.Waiting.Messages, b.Running-a.Running, cmp.Compare(a.Lane, b.Lane))
	}
	var largestHeld, largestPaused overview.Lane
	for _, l := range q.lanes {
		if l.open+len(l.waiting) == 0 {
			continue
		}
		is := overview.Lane{Lane: l.name, Running: l.running, Limit: l.limit, Full: q.full[l], Held: l.held}
		if len(l.waiting) > 0 {
			is.Waiting = waiting.Backlog{Messages: len(l.waiting), Oldest: time.Unix(0, l.waiting[0].stored).UTC()}
		}
		for _, m := range l.again {
			is.Waiting = is.Waiting.Plus(waiting.Backlog{Messages: 1, Oldest: m.stored.UTC()})
		}
		if l.heap == &q.ready {
			is.Held = l.held.Next(q.held.By, q.held.Since)
		}
		largest := &largestHeld
		if l.limit.Paused {
			largest = &largestPaused
			f.Paused += is.Waiting.Messages
		} else {
			f.Waiting = f.Waiting.Plus(is.Waiting)
		}
		if is.Held.By != "" && (largest.Held.By == "" || largestFirst(is, *largest) < 0) {
			*largest = is
		}
		f.Lanes++
		if at, _ := slices.BinarySearchFunc(f.Largest, is, largestFirst); at < overview.Listed {
			f.Largest = slices.Insert(f.Largest[:min(len(f.Largest), overview.Listed-1)], at, is)
		}
	}
	if f.Held.By == "" {
		f.Held = cmp.Or(largestHeld.Held, largestPaused.Held)
	} else if largestHeld.Held.By != "" && largestHeld.Held.Since.Before(f.Held.Since) {
		f.Held.Since = largestHeld.Held.Since
	}
	return f
}

// visitDispatchers calls visit in the event loop of each running dispatcher, one at a time.
func (k *Keys) visitDispatchers(ctx context.Context, visit func(*dispatcher)) {
	for i := range k.dispatchers {
		if d := k.dispatchers[i].Load(); d != nil {
			d.loop.Visit(ctx, func() { visit(d) })
		}
	}
}

// sampleBacklog records the backlog and warns of hot keys in the middle of every history step, until ctx is canceled.
func (k *Keys) sampleBacklog(ctx context.Context) {
	for natsio.Sleep(ctx, time.Until(time.Now().Round(meter.PastStep).Add(meter.PastStep/2))) {
		now := time.Now()
		all := waiting.Backlogs{}
		k.visitDispatchers(ctx, func(d *dispatcher) {
			d.warnOfHotKey(now)
			d.warnIfStuckFull(now)
			for i, t := range d.tally() {
				b := keyedBacklog(t)
				b.Messages -= d.queues.kinds[i].running
				all.Add(d.queues.kinds[i].name, b)
			}
		})
		k.addUnread(ctx, all, scanTimeLimit)
		for _, lanes := range k.laneSets {
			lanes.visitDispatchers(ctx, func(d *dispatcher) {
				d.warnIfStuckFull(now)
				all.Add(d.kind, d.describeLanes().Waiting)
			})
			lanes.addUnread(ctx, all, 0)
		}
		points := map[string]stats.Point{}
		for kind, b := range all {
			points[kind] = stats.Point{Waiting: uint64(b.Messages), Waited: max(k.clock.Since(b.Oldest), 0)}
		}
		k.history.Record(now, points)
	}
}

// warnOfHotKey logs the key with the longest queue if that is very long. The statistics by kind cannot name it.
func (d *dispatcher) warnOfHotKey(now time.Time) {
	if d.queues.size < hotKeyBacklog || now.Before(d.nextHotKeyLog) {
		return
	}
	var hot *message
	for _, m := range d.queues.keys {
		if hot == nil || len(m.rest) > len(hot.rest) {
			hot = m
		}
	}
	if n := len(hot.rest) + 1; n >= hotKeyBacklog {
		d.nextHotKeyLog = now.Add(hotKeyLogInterval)
		d.Log.Warn("one key has a large backlog; its messages run sequentially, so check its handler or use finer keys",
			"key", hot.key, "messages", n, "kind", hot.kind, "failures", hot.failures, "age", d.clock.Since(hot.stored))
	}
}

// warnIfStuckFull logs a full dispatcher that has not read since the last sample, because its keys then block all later ones.
func (d *dispatcher) warnIfStuckFull(now time.Time) {
	isStuck := d.isFull() && d.cursor == d.sampledCursor && d.cursor < d.lastSeen
	d.sampledCursor = d.cursor
	if isStuck && !now.Before(d.nextFullLog) {
		d.nextFullLog = now.Add(hotKeyLogInterval)
		d.Log.Warn("more keys or lanes are unfinished than fit in memory, so later messages wait for them: "+
			"check for a failing, paused or slow kind, or give the process more memory",
			"partition", d.partitionName(d.partition), "limit", d.maxKeys, "runnable_limit", d.maxRunnable)
	}
}

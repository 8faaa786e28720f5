package groups

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// A dispatcher asks for the results of its predecessor's assignments only once it has caught up, which can take as long as
// reading a backlog, and it has no queue for those of an inactive subscription. A leaving worker cannot wait for either, so
// it hands these results over in a notice.

// acceptHandover keeps the results that the dispatcher cannot collect by itself now.
func (d *dispatcher) acceptHandover(runs []groupstate.Run) {
	for _, r := range runs {
		isInherited := r.Term < d.saved.Term && d.saved.Accepts(r)
		if !isInherited || d.saved.Covers(r) {
			continue
		}

		if d.saved.Positions[r.Kind].Active {
			if d.caughtUp {
				continue
			}
			d.lastStarted = max(d.lastStarted, min(r.Seq, d.lastAtStart))
		}
		d.handedOver = append(d.handedOver, r)
		d.dirty = true
	}
}

// hasUnsavedHandover reports whether the last stored checkpoint lacks a result that was handed over.
func (d *dispatcher) hasUnsavedHandover() bool {
	return slices.ContainsFunc(d.handedOver, func(r groupstate.Run) bool { return !d.saved.Covers(r) })
}

// checkpointHandovers adds the results that were handed over to a copy of the last stored checkpoint.
func (d *dispatcher) checkpointHandovers(c *groupstate.Checkpoint) {
	if !d.hasUnsavedHandover() {
		return
	}

	for kind, shared := range c.Positions { // The queues and a write in flight read the originals.
		p := *shared
		p.Marks = maps.Clone(shared.Marks)
		c.Positions[kind] = &p
	}
	applyRuns(c, d.handedOver)
	groupstate.ShortenFailures(c.Positions, d.maxPayload/finalShare)
}

// dequeueHandovers applies the results that were handed over during the takeover to the queues, and returns their fencing
// tokens. No key may be running, and the caller must rebuild the heaps.
func (d *dispatcher) dequeueHandovers() (fences map[uint64]bool) {
	fences = map[uint64]bool{}
	for _, s := range d.subs {
		for _, r := range d.handedOver {
			if r.Kind == s.kind {
				d.dequeueResult(s, r)
				fences[r.Fence] = true
			}
		}
	}

	d.handedOver = slices.DeleteFunc(d.handedOver, func(r groupstate.Run) bool { return fences[r.Fence] })
	return fences
}

// dequeueResult is [groupstate.Checkpoint.Apply] for the queues of a subscription.
func (d *dispatcher) dequeueResult(s *subscription, r groupstate.Run) {
	d.extendHorizon(s, min(r.Seq, d.cursor))
	k := d.keyFor(s, r.Key, r.Seq)
	i := slices.IndexFunc(k.lines, func(l *line) bool { return l.sub == s })
	if i < 0 {
		return
	}

	l := k.lines[i]
	n := countUpTo(l.entries, r.Seq)
	if n == 0 || l.entries[n-1].stored > r.Time { // NATS may have lost the event and reused its sequence.
		return
	}

	isRetried := !r.Done && l.entries[n-1].seq == r.Seq
	if isRetried {
		n--
	}
	for _, e := range l.entries[:n] {
		d.acknowledge(e.seq)
	}
	if n > 0 {
		d.removeEntries(k, l, 0, n)
	}
	if isRetried && r.Compare(l.Attempts) > 0 {
		l.Attempts = r.Attempts
	}
}

package ownership

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"
)

// partitions is the number of key partitions. Each partition has one dispatcher.
const partitions = 8

// partitionOf returns the partition of a key.
func partitionOf(key string) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % partitions)
}

// heldUp is the wait above which a message counts as delayed.
const heldUp = 200 * time.Millisecond

// history holds what the nodes have reported about each step, by ID.
type history map[int]*course

// course is the history of one step.
type course struct {
	sent time.Time
	runs []attempt
	done bool
}

// attempt is one run of a handler.
type attempt struct {
	node       string
	begin, end time.Time
}

// add records an event and reports whether it completes a step. The events of one node arrive in order.
func (h history) add(e event) bool {
	if e.Is != begins && e.Is != ends {
		return false
	}
	c := h[e.ID]
	if c == nil {
		c = &course{sent: e.Sent}
		h[e.ID] = c
	}
	if e.Is == begins {
		c.runs = append(c.runs, attempt{node: e.node, begin: e.At})
		return false
	}
	was := c.done
	for i := range c.runs {
		if r := &c.runs[i]; r.node == e.node && r.end.IsZero() {
			r.end, c.done = e.At, true
		}
	}
	return c.done && !was
}

// first returns the run that began first.
func (c *course) first() attempt {
	return slices.MinFunc(c.runs, func(a, b attempt) int { return a.begin.Compare(b.begin) })
}

// split returns the waits of the steps that started before at, and those of the other steps.
func (h history) split(at time.Time) (before, since []time.Duration) {
	for _, c := range h {
		begin := c.first().begin
		if wait := begin.Sub(c.sent); begin.Before(at) {
			before = append(before, wait)
		} else {
			since = append(since, wait)
		}
	}
	return before, since
}

// kill describes the crash of a node.
type kill struct {
	node       string
	at         time.Time
	dispatched [partitions]bool // partitions that the node dispatched
}

// waits holds the longest waits after a kill, by class of key.
type waits struct {
	dispatched time.Duration // keys that the node dispatched
	inHand     time.Duration // other keys for which it was running a handler; 0 if there were none
	others     time.Duration
	heldUp     float64 // fraction of the keys that were delayed
}

// after returns how long steps waited because of a kill. A step that the killed node was running waits from the kill
// until its redelivery.
func (h history) after(k kill) (w waits) {
	inHand, wait := map[string]bool{}, map[string]time.Duration{}
	for id, c := range h {
		key, first := keyOf(id), c.first()
		d := first.begin.Sub(c.sent)
		if first.node == k.node && first.end.IsZero() {
			inHand[key] = true
			d = 0
			for _, again := range c.runs {
				if again.node != k.node {
					d = max(d, again.begin.Sub(k.at))
				}
			}
		} else if first.begin.Before(k.at) {
			d = 0
		}
		wait[key] = max(wait[key], d)
	}
	for key, d := range wait {
		to := &w.others
		switch {
		case k.dispatched[partitionOf(key)]:
			to = &w.dispatched
		case inHand[key]:
			to = &w.inHand
		}
		*to = max(*to, d)
		if d > heldUp {
			w.heldUp += 1 / float64(len(wait))
		}
	}
	return w
}

// longest returns the longest of the waits, or 0.
func longest(waits []time.Duration) time.Duration {
	return slices.Max(append(waits, 0))
}

// median returns the median of unsorted values, or 0 if there are none.
func median[T cmp.Ordered](values []T) (m T) {
	if len(values) > 0 {
		m = slices.Sorted(slices.Values(values))[len(values)/2]
	}
	return m
}

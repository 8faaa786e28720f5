package clustertest

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// deduplicationWindow is the default of nats-server, which Catga's streams use.
const deduplicationWindow = 2 * time.Minute

// clock keeps the simulated time: real time plus the periods that Advance has skipped.
type clock struct {
	mu      sync.Mutex
	jumps   []jump            // in chronological order
	windows map[string]window // the latest window of each deduplication ID
}

// jump records that simulated time has been ahead of real time by offset since the real time at.
type jump struct {
	at     time.Time
	offset time.Duration
}

// window is a period in which an ID is deduplicated. An ID's windows are numbered from 1.
type window struct {
	number int
	start  time.Time
}

// set makes the current simulated time equal to now.
func (c *clock) set(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.jumps = append(c.jumps, jump{time.Now(), time.Until(now)})
}

// offsetAt returns how far simulated time was ahead at a real time.
func (c *clock) offsetAt(t time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, j := range slices.Backward(c.jumps) {
		if !j.at.After(t) {
			return j.offset
		}
	}
	return 0
}

// simulate converts a real time, such as the timestamp of a message, to simulated time.
func (c *clock) simulate(t time.Time) time.Time { return t.Add(c.offsetAt(t)) }

// Now implements testhook.Harness.
func (c *clock) Now() time.Time { return c.simulate(time.Now()) }

// SkippedSince implements testhook.Harness.
func (c *clock) SkippedSince(t time.Time) time.Duration {
	return c.offsetAt(time.Now()) - c.offsetAt(t)
}

// closeWindows ends the deduplication of all IDs.
func (c *clock) closeWindows() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, w := range c.windows {
		c.windows[id] = window{number: w.number}
	}
}

// DeduplicationID implements testhook.Harness by appending the number of the ID's current window.
func (c *clock) DeduplicationID(id string) string {
	now := c.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.windows[id]
	if now.Sub(w.start) >= deduplicationWindow {
		w = window{w.number + 1, now}
		c.windows[id] = w
	}
	if w.number == 1 {
		return id
	}
	return fmt.Sprint(id, "#", w.number)
}

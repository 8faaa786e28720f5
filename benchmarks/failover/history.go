package failover

import (
	"fmt"
	"maps"
	"time"
)

// The features whose failover is measured.
const (
	members = "members"
	leaders = "leaders"
	tasks   = "tasks"
	calls   = "calls"
	sends   = "sends"
	queues  = "work_queues"
	keys    = "keys"
	events  = "events"
)

var features = []string{members, leaders, tasks, calls, sends, queues, keys, events}

type step int

const (
	begun    step = iota // A send or a call has started.
	stored               // The message is durable.
	served               // A send or a call has succeeded, or a handler that went on to finish has started.
	acquired             // A leader function or a task has started.
	released             // It is returning.
	counted              // The number of members has changed.
	exited               // The process is gone. The parent reports this.
)

// item identifies a message, a call, a task or the leadership.
type item struct{ Feature, ID string }

// event is a report of a copy. All copies run on one machine, so their times are comparable.
type event struct {
	Step    step
	Item    item
	Members int
	At      time.Time
	origin  int // the index of the copy
}

type operation struct {
	sender        int
	begun, served time.Time
	isStored      bool
}

// history derives the state of the cluster from events. Those of different copies may arrive out of order.
type history struct {
	operations map[item]operation
	terms      map[item]event
	views      map[int]event
}

func newHistory() *history {
	return &history{operations: map[item]operation{}, terms: map[item]event{}, views: map[int]event{}}
}

func (h *history) record(e event) {
	switch e.Step {
	case begun, stored, served:
		h.operations[e.Item] = h.operations[e.Item].apply(e)
	case acquired:
		if e.At.After(h.terms[e.Item].At) {
			h.terms[e.Item] = e
		}
	case released:
		if h.terms[e.Item].origin == e.origin {
			delete(h.terms, e.Item)
		}
	case counted:
		h.views[e.origin] = e
	case exited:
		delete(h.views, e.origin)
		maps.DeleteFunc(h.terms, func(_ item, term event) bool { return term.origin == e.origin })
		maps.DeleteFunc(h.operations, func(_ item, o operation) bool {
			return !o.begun.IsZero() && o.sender == e.origin && !o.isStored
		})
	}
}

func (o operation) apply(e event) operation {
	switch {
	case e.Step == begun:
		o.sender = e.origin
		o.begun = e.At
	case e.Step == stored:
		o.isStored = true
	case o.served.IsZero(): // A redelivery of a finished message delays nobody.
		o.served = e.At
	}
	return o
}

// checkFormed returns nil if n copies see each other, and run the leader function and all tasks.
func (h *history) checkFormed(n int) error {
	if len(h.views) != n {
		return fmt.Errorf("%d copies have joined instead of %d", len(h.views), n)
	}
	for _, view := range h.views {
		if view.Members != n {
			return fmt.Errorf("a copy sees %d members instead of %d", view.Members, n)
		}
	}
	if missing := taskCount + 1 - len(h.terms); missing > 0 {
		return fmt.Errorf("%d tasks or leader functions are not running", missing)
	}
	return nil
}

// checkServed returns nil if all operations that began before a time are finished.
func (h *history) checkServed(before time.Time) error {
	for it, o := range h.operations {
		if o.begun.Before(before) && o.served.IsZero() {
			return fmt.Errorf("%s: %s is not finished", it.Feature, it.ID)
		}
	}
	return nil
}

// measureStalls returns the longest wait of each feature since a kill.
func (h *history) measureStalls(killed time.Time) map[string]time.Duration {
	stalls := map[string]time.Duration{}
	for _, view := range h.views {
		stalls[members] = max(stalls[members], view.At.Sub(killed))
	}
	for it, term := range h.terms {
		stalls[it.Feature] = max(stalls[it.Feature], term.At.Sub(killed))
	}
	for it, o := range h.operations {
		if !o.begun.IsZero() && o.served.After(killed) {
			stalls[it.Feature] = max(stalls[it.Feature], min(o.served.Sub(o.begun), o.served.Sub(killed)))
		}
	}
	return stalls
}

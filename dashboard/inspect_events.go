package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

const (
	maxEvents             = 60
	leaderRefreshInterval = 5 * time.Second // each refresh costs one request per lock
)

// eventLog derives events from membership records and lock holders, so it includes events from before the first viewer
// connected. The record of a failure is overwritten when the node rejoins, so the log retains those events itself.
type eventLog struct {
	last          []Event
	numbers       map[string]int // by Event.key
	acquisitions  []Event        // of the current leaders and lock holders
	leadersReadAt time.Time
}

func (e *eventLog) collectEvents(
	ctx context.Context, node *cluster.Node, now time.Time, v cluster.View, o cluster.Overview, nodes map[string]Node,
) []Event {
	if now.Sub(e.leadersReadAt) > leaderRefreshInterval {
		if all, err := node.Holders(ctx); err == nil { // an observer may lack the permission
			e.acquisitions = describeAcquisitions(all, o)
		}
		e.leadersReadAt = now
	}
	all := []Event{}
	for _, m := range slices.Concat(v.Members, v.Offline) {
		n, shown := nodes[m.ID]
		if !shown {
			continue
		}
		if p := m.Previous; p != nil && !isDead(n) {
			ended := p.LastSeen
			if ended.IsZero() {
				ended = m.Started
			}
			all = append(all, lostEvent(*p, ended.UTC(), movedFrom(m.ID, o)))
		}
		all = append(all, Event{At: n.Started, What: "joined", Node: m.ID, Text: "joined"})
		switch {
		case m.State == cluster.Leaving:
			all = append(all, Event{At: now, What: "draining", Node: m.ID, Text: "is shutting down"})
		case isDead(n):
			all = append(all, lostEvent(m, n.Ended, n.Moved))
		case m.Reason == cluster.ReasonLeft:
			all = append(all, Event{At: n.Ended, What: "left", Node: m.ID, Text: "left"})
		}
	}
	for _, acquired := range e.acquisitions {
		if _, shown := nodes[acquired.Node]; shown {
			all = append(all, acquired)
		}
	}
	all = keepNewest(all)
	known := map[string]int{}
	for i, is := range all {
		known[is.key()] = i
	}
	for _, was := range e.last {
		switch i, ok := known[was.key()]; {
		case ok && was.moved > all[i].moved: // a node that took over messages has since gone
			all[i] = was
		case !ok && was.What == "lost":
			all = append(all, was)
		}
	}
	e.last = keepNewest(all)
	return e.assignNumbers(slices.Clone(e.last))
}

// lostEvent describes how a node failed and where its messages went.
func lostEvent(m cluster.Member, ended time.Time, moved map[string]int) Event {
	text := describeFailure(string(m.Reason))
	if !m.Marked.IsZero() {
		text += ", detected after " + formatDuration(m.Marked.Sub(m.LastSeen))
	}
	total := sumCounts(moved)
	if total > 0 {
		text += "; " + formatCount(total, "message") + " failed over to " + formatDestinations(moved)
	}
	return Event{At: ended, What: "lost", Node: m.ID, Text: text, moved: total}
}

// keepNewest sorts events oldest first and keeps the newest maxEvents.
func keepNewest(all []Event) []Event {
	slices.SortStableFunc(all, func(a, b Event) int { return cmp.Or(a.At.Compare(b.At), strings.Compare(a.Node, b.Node)) })
	return all[max(0, len(all)-maxEvents):]
}

// key identifies an event across refreshes.
func (e Event) key() string {
	switch e.What {
	case "draining": // Its time changes with each refresh.
		return "draining " + e.Node
	case "lost": // A node can crash twice within a second.
		return fmt.Sprint("lost ", e.Node, " ", e.At.UnixMilli())
	}
	return fmt.Sprint(e.What, " ", e.Node, " ", e.At.Unix())
}

// assignNumbers gives each event a number that is stable across refreshes, and returns the events newest first.
func (e *eventLog) assignNumbers(all []Event) []Event {
	known := map[string]int{}
	last := 0
	for _, n := range e.numbers {
		last = max(last, n)
	}
	for i := range all {
		n, ok := e.numbers[all[i].key()]
		if !ok {
			last++
			n = last
		}
		known[all[i].key()], all[i].N = n, n
	}
	e.numbers = known
	slices.Reverse(all)
	return all
}

// describeAcquisitions returns an event for each of the application's leaders, and for its lock holders unless they are so
// many that they would displace the events of the nodes.
func describeAcquisitions(all []cluster.Holder, o cluster.Overview) (events []Event) {
	const maxLocks = 20
	all = slices.DeleteFunc(all, func(h cluster.Holder) bool { return strings.HasPrefix(h.Name, wire.InternalLockPrefix) })
	isElection := map[string]bool{}
	for _, r := range o.Reports {
		for _, name := range r.Leads {
			isElection[name] = true
		}
	}

	showsLocks := len(all) <= len(isElection)+maxLocks
	for _, h := range all {
		e := Event{At: h.Since.UTC(), What: "leader", Node: h.Node}
		switch {
		case isElection[h.Name]:
			e.Text = "acquired " + h.Name
		case showsLocks:
			e.Text = "acquired a lock"
			e.lock = h.Name
		default:
			continue
		}
		events = append(events, e)
	}
	return events
}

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
	mostEvents  = 60
	leadersEach = 5 * time.Second // one request for each name
)

// events are made from what the members and leaders say of themselves. So those from before the first viewer are there,
// too. A loss stays when the node is back.
type events struct {
	last    []Event
	numbers map[string]int // by Event.key
	leaders []cluster.Holder
	askedAt time.Time
}

func (e *events) of(ctx context.Context, node *cluster.Node, now time.Time, v cluster.View, o cluster.Overview, nodes map[string]Node) []Event {
	if now.Sub(e.askedAt) > leadersEach {
		if all, err := node.Holders(ctx); err == nil { // an observer may not be allowed to ask
			e.leaders = all
		}
		e.askedAt = now
	}
	all := []Event{}
	for _, m := range slices.Concat(v.Members, v.Offline) {
		n, shown := nodes[m.ID]
		if !shown {
			continue
		}
		if p := m.Previous; p != nil && !lost(n) {
			ended := p.LastSeen
			if ended.IsZero() {
				ended = m.Started
			}
			all = append(all, lostEvent(*p, ended.UTC(), movedFrom(m.ID, o)))
		}
		all = append(all, Event{At: n.Started, What: "joined", Node: m.ID, Text: "joined"})
		switch {
		case m.State == cluster.Leaving:
			all = append(all, Event{At: now, What: "draining", Node: m.ID, Text: "leaves"})
		case lost(n):
			all = append(all, lostEvent(m, n.Ended, n.Moved))
		case m.State == cluster.Offline:
			all = append(all, Event{At: n.Ended, What: "left", Node: m.ID, Text: "left"})
		}
	}
	for _, h := range e.leaders {
		if _, shown := nodes[h.Node]; shown && !strings.HasPrefix(h.Name, wire.InternalLockPrefix) {
			all = append(all, Event{At: h.Since.UTC(), What: "leader", Node: h.Node, Text: "leads " + h.Name + " now"})
		}
	}
	all = newest(all)
	known := map[string]int{}
	for i, is := range all {
		known[is.key()] = i
	}
	for _, was := range e.last {
		switch i, ok := known[was.key()]; {
		case ok && was.moved > all[i].moved: // a node that has taken messages over is gone
			all[i] = was
		case !ok && was.What == "lost":
			all = append(all, was)
		}
	}
	e.last = newest(all)
	return e.number(slices.Clone(e.last))
}

// lostEvent tells how a node was lost, and what became of its messages.
func lostEvent(m cluster.Member, ended time.Time, moved map[string]int) Event {
	text := wordOf(string(m.Reason))
	if !m.Marked.IsZero() {
		text += ", noticed after " + short(m.Marked.Sub(m.LastSeen))
	}
	total := sum(moved)
	if total > 0 {
		text += "; " + count(total, "message") + " moved to " + destinations(moved)
	}
	return Event{At: ended, What: "lost", Node: m.ID, Text: text, moved: total}
}

// newest sorts events, the oldest first, and drops the oldest of too many.
func newest(all []Event) []Event {
	slices.SortStableFunc(all, func(a, b Event) int { return cmp.Or(a.At.Compare(b.At), strings.Compare(a.Node, b.Node)) })
	return all[max(0, len(all)-mostEvents):]
}

// key is the same each time that the event is made.
func (e Event) key() string {
	if e.What == "draining" { // its time is now
		return "draining " + e.Node
	}
	return fmt.Sprint(e.What, " ", e.Node, " ", e.At.Unix())
}

// number numbers events, so that the page knows them again, and returns the newest first.
func (e *events) number(all []Event) []Event {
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

package groupstate

import "time"

// This file has no clock and does no I/O.

// AbsenceLimit is how long a subscription still holds its events after its last node has gone.
const AbsenceLimit = time.Hour

// Hold says which events a subscription keeps in a full stream. Package eventspace removes none of them.
type Hold struct {
	// From is the sequence from which on the events that match the pattern are held.
	From uint64
	// Rest is what From would be without the key of the oldest event, if that event has failed. Otherwise it equals From.
	Rest uint64
}

// Hold returns the hold of a position, or false if the subscription has been without a node for too long. now is the time
// of the server.
func (p *Position) Hold(now time.Time) (Hold, bool) {
	if now.UnixMilli() > p.HoldsUntil {
		return Hold{}, false
	}

	first, _ := p.Span()
	if first <= p.Reopened {
		return Hold{From: p.Reopened + 1, Rest: p.Reopened + 1}, true
	}

	rest := p.At + 1
	for _, m := range p.Marks {
		isFailingOldest := m.From == first && m.Failures > 0
		if !isFailingOldest {
			rest = min(rest, m.From)
		}
	}
	return Hold{From: first, Rest: rest}, true
}

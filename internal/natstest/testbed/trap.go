package testbed

import (
	"slices"
	"time"
)

// Effect is what happens when a [Trap] strikes.
type Effect int

// The effects of a trap. To crash a process, cut its link and call [Link.Kill] in OnStrike.
const (
	LoseRequest Effect = iota // The publish does not reach the server.
	LoseReply                 // The publish reaches the server, but its reply is lost.
	CutBefore                 // The link is cut, and the publish does not reach the server.
	CutAfter                  // The link is cut, but the publish still reaches the server.
	Stall                     // The publish and all later frames of its connection are delayed.
)

// Trap is a fault that strikes once, at one particular publish. It reaches the gap between two writes, which a fault at
// a random time rarely hits.
type Trap struct {
	// Link is the link to watch, or nil for all of them.
	Link *Link
	// Match selects the publishes that count. It must not call a method of the server or of a link. With LoseRequest and
	// LoseReply, only those count that expect a reply.
	Match func(Publish) bool
	// Skip is how many of them pass before the trap strikes.
	Skip int
	// Effect is what happens then.
	Effect Effect
	// Duration is the length of a Stall.
	Duration time.Duration
	// OnStrike, if set, is called after the effect has begun. The connection forwards nothing until it has returned.
	OnStrike func(*Link, Publish)
}

// SetTrap arms a trap.
func (n *network) SetTrap(t Trap) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.traps = append(n.traps, &t)
}

// ClearTraps disarms all traps that have not struck.
func (n *network) ClearTraps() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.traps = nil
}

// springTraps counts a publish, and removes and returns the traps that it sets off.
func (n *network) springTraps(l *Link, p Publish) (sprung []*Trap) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.traps = slices.DeleteFunc(n.traps, func(t *Trap) bool {
		if !t.counts(l, p) {
			return false
		}
		if t.Skip > 0 {
			t.Skip--
			return false
		}
		sprung = append(sprung, t)
		return true
	})
	return sprung
}

func (t *Trap) counts(l *Link, p Publish) bool {
	needsReply := t.Effect == LoseRequest || t.Effect == LoseReply
	if t.Link != nil && t.Link != l || needsReply && p.Reply == "" {
		return false
	}
	return t.Match(p)
}

package kvregistry

// This file has no clock and does no I/O.

// EventKind is the type of a membership [Event].
type EventKind int

// The events of one incarnation arrive in this order: Joined, any number of Updated, then either Left or Lost.
const (
	// Joined reports a new incarnation. Watch also yields it for each member that is present when it starts.
	Joined EventKind = iota + 1
	// Synced reports that Watch has yielded all members that were present when it started. The event has no Member.
	Synced
	// Updated reports a change to a member's state, endpoint, metadata, kinds or mailbox policy, or to the readiness or
	// the spreads that package cluster publishes. It also reports that a member has stopped or resumed responding.
	Updated
	// Left reports that a member has shut down gracefully.
	Left
	// Lost reports that a member was declared dead, or that its incarnation ended in a way that this node did not
	// observe. Member.Reason tells which.
	Lost
	// Evicted follows Lost if the lost member is this node. The node rejoins automatically.
	Evicted
)

// String returns the name of the constant, such as "Joined".
func (k EventKind) String() string {
	if names := [...]string{
		Joined: "Joined", Synced: "Synced", Updated: "Updated", Left: "Left", Lost: "Lost", Evicted: "Evicted",
	}; k >= Joined && int(k) < len(names) {
		return names[k]
	}
	return "EventKind(?)"
}

// Event describes a change in membership.
type Event struct {
	// Kind is the type of the change.
	Kind EventKind
	// Member is the state of the member after the change. It is the zero Member for Synced.
	Member Member
}

// String returns the event kind and the member ID, such as "Joined orders-1".
func (e Event) String() string {
	if e.Member.ID == "" {
		return e.Kind.String()
	}
	return e.Kind.String() + " " + e.Member.ID
}

// diffViews returns the events that lead from one view to the next. self is the ID of this node.
func diffViews(self string, old, next View) (events []Event) {
	add := func(k EventKind, m Member) {
		events = append(events, Event{k, m})
		if k == Lost && m.ID == self {
			events = append(events, Event{Evicted, m})
		}
	}
	addEnded := func(was Member) {
		switch m, known := findMember(next.Offline, was.ID); {
		case !known:
			add(Lost, was.asLost(ReasonUnknown))
		case m.Incarnation != was.Incarnation:
			add(Lost, was.asLost(ReasonReplaced))
		case m.Reason == ReasonLeft:
			add(Left, m)
		default:
			add(Lost, m)
		}
	}
	before := old.Members
	for _, m := range next.Members {
		for len(before) > 0 && before[0].ID < m.ID {
			addEnded(before[0])
			before = before[1:]
		}
		if len(before) == 0 || before[0].ID != m.ID {
			add(Joined, m)
			continue
		}
		was := before[0]
		before = before[1:]
		switch {
		case was.Incarnation != m.Incarnation:
			add(Lost, was.asLost(ReasonReplaced))
			add(Joined, m)
		case !was.equal(m):
			add(Updated, m)
		}
	}
	for _, was := range before {
		addEnded(was)
	}
	return events
}

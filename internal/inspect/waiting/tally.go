package waiting

import (
	"time"

	"github.com/catga/catga-go/internal/inspect/meter"
	"github.com/catga/catga-go/routing/stats"
)

// Message is an Entry with the details that an overview reports.
type Message struct {
	Entry
	Kind    string
	Stored  time.Time
	Failure Failure // without Attempts, which is Entry.Failures
}

// Tally counts the unfinished messages of a kind by their state.
type Tally struct {
	Ready, Assigned   Backlog
	Delayed, Retrying int
	NewestAssigned    time.Time // when the newest assigned message was stored
	Longest           Failure   // see [LongerFailure]
}

// Add counts a message.
func (t *Tally) Add(m Message) {
	switch {
	case m.Assigned:
		t.Assigned = t.Assigned.Plus(Backlog{1, m.Stored})
		if m.Stored.After(t.NewestAssigned) {
			t.NewestAssigned = m.Stored
		}
	case m.State() == stats.QueuedReady:
		t.Ready = t.Ready.Plus(Backlog{1, m.Stored})
	case m.State() == stats.QueuedDelayed:
		t.Delayed++
	default:
		t.Retrying++
	}
	m.Failure.Attempts = m.Failures
	t.Longest = LongerFailure(t.Longest, m.Failure)
}

// AddQueued counts n messages that have never been first in their queue. oldest is in Unix nanoseconds.
func (t *Tally) AddQueued(n int, oldest int64) {
	t.Ready = t.Ready.Plus(Backlog{n, time.Unix(0, oldest).UTC()})
}

// Failure describes the failed attempts of an unfinished message.
type Failure struct {
	ID        string
	Attempts  int
	Since     time.Time // When the first attempt failed.
	LastError string    // Empty if only the node that ran the attempt knows it.
}

// LongerFailure returns o if it has been failing repeatedly, and for longer than f. Otherwise it returns f.
func LongerFailure(f, o Failure) Failure {
	if o.Attempts >= meter.RepeatedAttempts && (f.Attempts == 0 || o.Since.Before(f.Since)) {
		return o
	}
	return f
}

// Backlog describes messages that are stored and have not started.
type Backlog struct {
	Messages int
	Oldest   time.Time // When the oldest of them was stored.
}

// Plus returns the combined backlog.
func (b Backlog) Plus(o Backlog) Backlog {
	if b.Messages == 0 || o.Messages > 0 && o.Oldest.Before(b.Oldest) {
		b.Oldest = o.Oldest
	}
	b.Messages += o.Messages
	return b
}

// Backlogs holds backlogs by kind, node or destination.
type Backlogs map[string]Backlog

// Add adds b to the named backlog, unless b has no messages.
func (all Backlogs) Add(name string, b Backlog) {
	if b.Messages > 0 {
		all[name] = all[name].Plus(b)
	}
}

// AddAll adds each of the other backlogs.
func (all Backlogs) AddAll(other Backlogs) {
	for name, b := range other {
		all.Add(name, b)
	}
}

package vitals

import (
	"cmp"
	"slices"
	"time"
)

// This file has no clock and does no I/O.

// maxReadingAge is how long the last reading of an outbox counts as current. It outlasts the timeout of a query.
const maxReadingAge = 15 * time.Second

// OutboxReport is what one node knows about the outbox of a database or a state store.
type OutboxReport struct {
	Database  string
	IsStore   bool          `json:",omitempty"`
	HasRead   bool          `json:",omitempty"`
	SinceRead time.Duration `json:",omitempty"` // since the last successful read or, without one, the first attempt
	Oldest    time.Duration `json:",omitempty"` // the age of the oldest row
	Stalled   time.Duration `json:",omitempty"` // for how long that row has been the oldest; in a store, its age
	LastError string        `json:",omitempty"` // a recent error of the relay or the read; it can hold customer data
}

// Outbox is what all nodes together know about the outbox of a database.
type Outbox struct {
	IsStore    bool
	IsReadable bool          // If no node can read the outbox, Oldest is unknown.
	Oldest     time.Duration // the age of the oldest row
	Stalled    time.Duration // for how long that row has been the oldest, or no node could read the outbox
	LastError  string
	HasNoRelay bool // No member reports that it relays the rows of the store.
}

// AddStoreOutboxes adds what the state stores themselves show: the age of the oldest row, or 0 if there is none, by the name
// of the outbox. A store that has neither a row nor a relay may never have used its outbox.
func (s *Symptoms) AddStoreOutboxes(ages map[string]time.Duration) {
	for name, age := range ages {
		reported, hasRelay := s.Outboxes[name]
		if age == 0 && !hasRelay {
			continue
		}
		s.Outboxes[name] = Outbox{
			IsStore: true, IsReadable: true, Oldest: age, Stalled: age, LastError: reported.LastError, HasNoRelay: !hasRelay,
		}
	}
}

// judgeOutboxes returns the outboxes by the name of their database.
func judgeOutboxes(nodes []string, reports map[string]Report) map[string]Outbox {
	byDatabase := map[string][]OutboxReport{}
	for _, node := range nodes {
		for _, r := range reports[node].Outboxes {
			byDatabase[r.Database] = append(byDatabase[r.Database], r)
		}
	}

	all := map[string]Outbox{}
	for database, reports := range byDatabase {
		o := judgeOutbox(reports)
		o.IsStore = reports[0].IsStore
		all[database] = o
	}
	return all
}

// judgeOutbox ignores the nodes that cannot read the outbox as long as another one can, because that one can also relay it.
func judgeOutbox(reports []OutboxReport) (o Outbox) {
	var sinceRead, sinceFirstAttempt []time.Duration
	var readError string
	for _, r := range reports {
		if r.HasRead {
			sinceRead = append(sinceRead, r.SinceRead)
		} else {
			sinceFirstAttempt = append(sinceFirstAttempt, r.SinceRead)
		}

		if !r.HasRead || r.SinceRead > maxReadingAge {
			readError = cmp.Or(readError, r.LastError)
			continue
		}
		o.IsReadable = true
		o.Oldest = max(o.Oldest, r.Oldest)
		o.Stalled = max(o.Stalled, r.Stalled)
		o.LastError = cmp.Or(o.LastError, r.LastError)
	}

	switch {
	case o.IsReadable:
		return o
	case len(sinceRead) > 0:
		return Outbox{Stalled: slices.Min(sinceRead), LastError: readError}
	}
	return Outbox{Stalled: slices.Max(sinceFirstAttempt), LastError: readError}
}

package queue

import "github.com/catga/catga-go/routing/internal/store"

// Event wraps an event for one subscription. Package groups dispatches events itself, with the same rules for
// unreadable messages, poison messages and dead letters as for keyed messages.
func (q *Queue) Event(e *store.Entry) Keyed { return Keyed{q, &message{Entry: e}} }

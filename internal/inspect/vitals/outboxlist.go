package vitals

import (
	"sync"
	"time"
)

// Outboxes lists the outboxes that a node monitors. It is safe for concurrent use.
type Outboxes struct {
	mu        sync.Mutex
	reporters []func(now time.Time) (OutboxReport, bool)
}

// NewOutboxes returns an empty list.
func NewOutboxes() *Outboxes { return &Outboxes{} }

// Add registers an outbox. report must not block, and returns false if the node has nothing to say.
func (o *Outboxes) Add(report func(now time.Time) (OutboxReport, bool)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reporters = append(o.reporters, report)
}

// Report returns the report of each outbox.
func (o *Outboxes) Report(now time.Time) (all []OutboxReport) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, report := range o.reporters {
		if r, ok := report(now); ok {
			all = append(all, r)
		}
	}
	return all
}

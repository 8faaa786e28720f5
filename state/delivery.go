package state

import (
	"errors"
	"maps"
	"sync"
	"weak"

	"github.com/catga/catga-go/cluster"
)

// The stored value cannot reveal a second change with the same By, because a redelivery skips both calls. The node therefore
// remembers which values each running handler has changed.

var errSecondChange = errors.New("the handler has already changed this value with state.By for the same message: " +
	"make all changes to one value in a single call")

// delivery identifies one delivery to one handler by the address of its Msg, without keeping the message alive.
type delivery interface{ isCollected() bool }

type deliveryOf[M any] struct{ msg weak.Pointer[cluster.Msg[M]] }

func (d deliveryOf[M]) isCollected() bool { return d.msg.Value() == nil }

// identifyDelivery returns nil for a message without a fencing token, which a unit test may pass to its handler repeatedly.
func identifyDelivery[M any](m *cluster.Msg[M]) delivery {
	if m.Fence == 0 {
		return nil
	}
	return deliveryOf[M]{weak.Make(m)}
}

// minPruneSize is the number of deliveries from which a deliveryLog drops those that are over.
const minPruneSize = 1024

// deliveryLog has the changes that the handlers of a node have made with By. It is safe for concurrent use.
type deliveryLog struct {
	mu      sync.Mutex
	changes map[delivery]deliveryChanges
	pruneAt int
}

type deliveryChanges struct {
	subjects  map[string]bool // of the calls that have succeeded or are running
	isInDoubt bool            // whether a call has had an unknown outcome
}

func newDeliveryLog() *deliveryLog {
	return &deliveryLog{changes: map[delivery]deliveryChanges{}, pruneAt: minPruneSize}
}

// begin records a call, and reports whether an earlier one has had an unknown outcome. The error for a second call is
// permanent, because a retry of the handler would make the same calls.
func (l *deliveryLog) begin(d delivery, subject string) (isInDoubt bool, err error) {
	if d == nil {
		return false, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	c := l.changes[d]
	if c.subjects[subject] {
		return false, cluster.Permanent(errSecondChange)
	}
	if c.subjects == nil {
		c.subjects = map[string]bool{}
	}
	c.subjects[subject] = true
	l.changes[d] = c

	if len(l.changes) >= l.pruneAt {
		maps.DeleteFunc(l.changes, func(d delivery, _ deliveryChanges) bool { return d.isCollected() })
		l.pruneAt = max(2*len(l.changes), minPruneSize)
	}
	return c.isInDoubt, nil
}

// end records the result of a call. A call that has failed may be repeated. After an unknown outcome, the handler may
// also start over with its earlier calls.
func (l *deliveryLog) end(d delivery, subject string, err error) {
	if d == nil || err == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()

	delete(l.changes[d].subjects, subject)
	if errors.Is(err, cluster.ErrUnknown) {
		l.changes[d] = deliveryChanges{isInDoubt: true}
	}
}

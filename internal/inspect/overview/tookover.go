package overview

import (
	"maps"
	"sync"
	"time"
)

// attributionWindow is how long after a node's death redeliveries are attributed to it.
const attributionWindow = 30 * time.Second

// TookOver counts the messages that fail over to this node. The server does not say which node had a message before, so
// they are attributed to the node that died last. If several nodes die at the same time, one of them gets all.
type TookOver struct {
	mu   sync.Mutex
	last string // The node that died last.
	at   time.Time
	from map[string]int
}

// Lost records that a node has just become unresponsive, or been declared dead.
func (t *TookOver) Lost(node string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last, t.at = node, time.Now()
	delete(t.from, node) // The count belongs to an earlier incarnation.
}

// Count records one redelivered message.
func (t *TookOver) Count() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == "" || time.Since(t.at) > attributionWindow {
		return
	}
	if t.from == nil {
		t.from = map[string]int{}
	}
	t.from[t.last]++
}

// Counts returns the number of redelivered messages by dead node.
func (t *TookOver) Counts() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.from)
}

package storage

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// shortageMemory is how long a shortage outlasts its latest refusal. While one lasts, a member is refused at least every
// 35 s: either its heartbeat, or its attempt to restore the ballast.
const shortageMemory = 45 * time.Second

// shortage is a period in which NATS refuses the writes of a connection because the account or the server is full.
// Nothing else reveals that: the streams are below their limits, and only the system account sees a server's usage.
type shortage struct {
	mu          sync.Mutex
	first, last time.Time // the refusals
}

// NoteShortage remembers the error of a write if it means that the account or the server is full, and reports whether
// it does.
func NoteShortage(nc *nats.Conn, err error) bool {
	if !natsio.IsAccountOrServerFull(err) {
		return false
	}
	s, now := natsio.StateOf[shortage](nc), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.last) > shortageMemory {
		s.first = now
	}
	s.last = now
	return true
}

// ShortageSince returns since when the account or the server has been refusing the writes of a connection, or zero.
func ShortageSince(nc *nats.Conn) time.Time {
	s := natsio.StateOf[shortage](nc)
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.last) > shortageMemory {
		return time.Time{}
	}
	return s.first
}

package storage

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// shortageMemory is how long a shortage outlasts its latest refusal. While one lasts, a member is refused at least every
// 35 s: either its heartbeat, or its attempt to restore the ballast.
const shortageMemory = 45 * time.Second

// clusteredServerMemory replaces shortageMemory if one server of a NATS cluster is full. That server gives up its streams,
// so the next write usually succeeds. If not, another heartbeat is refused within this time.
const clusteredServerMemory = 12 * time.Second

// shortage is a period in which NATS refuses the writes of a connection because the account or the server is full.
// Nothing else reveals that: the streams are below their limits, and only the system account sees a server's usage.
type shortage struct {
	mu    sync.Mutex
	first time.Time // the first refusal
	until time.Time // when it ends, unless another write is refused
}

// NoteShortage remembers the error of a write if it means that the account or the server is full, and reports whether
// it does.
func NoteShortage(nc *nats.Conn, err error) bool {
	if !natsio.IsAccountOrServerFull(err) {
		return false
	}
	memory := shortageMemory
	if natsio.FullnessOf(err) == natsio.ServerFull && !read.IsSingleServer(nc) {
		memory = clusteredServerMemory
	}
	s, now := natsio.StateOf[shortage](nc), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.After(s.until) {
		s.first = now
	}
	if until := now.Add(memory); until.After(s.until) {
		s.until = until
	}
	return true
}

// ShortageSince returns since when the account or the server has been refusing the writes of a connection, or zero.
func ShortageSince(nc *nats.Conn) time.Time {
	s := natsio.StateOf[shortage](nc)
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.until) {
		return time.Time{}
	}
	return s.first
}

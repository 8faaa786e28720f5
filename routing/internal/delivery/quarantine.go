package delivery

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// A crash counts against every message that the node held, so a poison message would take its neighbors with it. A
// message that has been in several crashes is therefore a suspect, and a node holds only one suspect at a time, of any
// kind and from any path. Other messages still run beside it: they become suspects long before they become dead letters.

const (
	suspectCrashes = 3
	// evacuationTime lets the other suspects leave the node, and lets that be stored, before one of them starts.
	evacuationTime = 250 * time.Millisecond
	// suspectDelay is the mean time after which a suspect that was turned away is delivered again.
	suspectDelay = time.Second
)

// IsSuspect reports whether a message needs the [Quarantine] after the given number of consecutive crashes.
func IsSuspect(crashes int) bool { return crashes >= suspectCrashes && crashes < maxCrashes }

// SuspectDelay returns how long a suspect that could not start stays away from the nodes. The wide jitter keeps it from
// returning at the moment of every crash.
func SuspectDelay() time.Duration { return suspectDelay/2 + rand.N(suspectDelay) }

// Quarantine admits one suspect at a time. A node has one, and the zero value is vacant.
type Quarantine struct{ occupied atomic.Bool }

// Enter returns true when the caller's suspect may start, and the caller must then call Leave. After false, the suspect
// must leave the node without a crash being counted. Waiting here would expose it to the crash of the other suspect.
func (q *Quarantine) Enter(ctx context.Context) bool {
	if !q.occupied.CompareAndSwap(false, true) {
		return false
	}
	if !natsio.Sleep(ctx, evacuationTime) {
		q.Leave()
		return false
	}
	return true
}

// Leave makes the quarantine vacant.
func (q *Quarantine) Leave() { q.occupied.Store(false) }

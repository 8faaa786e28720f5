package keys

import "github.com/catga/catga-go/routing/internal/msgstore"

// One node may dispatch all partitions, so each gets an equal part of an eighth of its memory. The bound is on keys and lanes,
// and not on the messages queued behind their heads, so that the backlog of a failing key delays no other key. Those take
// 24 bytes each, and the size of the stream bounds them. This file has no clock and does no I/O.

const (
	sharesPerMemory = 8 * msgstore.Partitions
	bytesPerKey     = 400 // a head or a lane, with a name of typical length and its entries in maps and queues
	minPageBytes    = 128 << 10
	maxPageBytes    = 4 << 20
	maxFeedSize     = 16 << 10
)

// budget is how much one dispatcher may hold.
type budget struct {
	maxKeys   int // It reads no further page while this many keys or lanes have unfinished messages.
	pageSize  int // messages per read, whose decoded headers take a KiB each
	pageBytes int // per read
	feedSize  int // feed messages that wait while it reads; it fetches the others from the stream
}

// planBudget divides the memory of a node, in bytes.
func planBudget(memory int64) budget {
	share := memory / sharesPerMemory
	maxKeys := int(max(min(share/bytesPerKey, 1<<30), 1))
	return budget{
		maxKeys:   maxKeys,
		pageSize:  min(maxKeys/16+1, pageSize),
		pageBytes: int(min(max(share/8, minPageBytes), maxPageBytes)),
		feedSize:  min(maxKeys/8+1, maxFeedSize),
	}
}

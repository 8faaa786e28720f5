package keys

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// The messages of an assignment run sequentially, so reading each one when its turn comes would limit a key to one message
// per round trip. The worker therefore reads several together with the first. The dispatcher says how many, because only
// it knows their sizes.
//
// A message is dropped by deleting it from the stream, which a copy does not show. A copy is therefore valid only until
// the worker hears of a drop, and for at most readAheadLifetime. See [Keys.Abandon] for the other side.

const (
	readAheadLifetime = batchTimeLimit
	// maxReadAheadBytes is the size of the largest message that is read ahead. A whole assignment of those is smaller
	// than one message of the maximum size, so reading ahead cannot make a worker a slow consumer.
	maxReadAheadBytes = 16 << 10
)

// bodySize returns the size of a message's body, which the feed omits.
func bodySize(m read.Message) int {
	omitted, _ := strconv.Atoi(m.Header.Get(wire.HeaderMsgSize))
	return len(m.Data) + omitted
}

// recordSize remembers a message that is too large to be read ahead, until it has left the stream.
func (l *keyQueues) recordSize(m read.Message) {
	size := bodySize(m)
	for _, values := range m.Header {
		for _, value := range values {
			size += len(value)
		}
	}
	if size <= maxReadAheadBytes {
		return
	}
	if l.large == nil {
		l.large = map[uint64]bool{}
	}
	l.large[m.Seq] = true
}

// countReadAhead returns how many of the followers in the assignment that m leads the worker may read ahead.
func (d *dispatcher) countReadAhead(m *message, followers []uint64) int {
	if m.failures > 0 { // It will probably fail again, which ends the assignment.
		return 0
	}
	n := min(d.queues.forKind(m.kind).readAhead, len(followers))
	for i, seq := range followers[:n] {
		if d.queues.large[seq] || d.lanes.isUnread(seq) {
			return i
		}
	}
	return n
}

// isUnread reports whether the dispatcher knows a message only from the index, which has no sizes. s may be nil.
func (s *laneDispatch) isUnread(seq uint64) bool {
	return s != nil && s.swept < seq && seq <= s.sweepTo
}

// batchReader reads the messages of one assignment, which use it one at a time.
type batchReader struct {
	worker *worker
	unread []uint64 // the followers to read together with the first message

	copies map[uint64]read.Message
	readAt time.Time // when the requests for the copies were sent
	drops  uint64    // worker.drops at that time
}

func (w *worker) newBatchReader(o assignment) *batchReader {
	r := &batchReader{worker: w}
	for i, seq := range o.Next.all {
		if i < o.ReadAhead {
			r.unread = append(r.unread, seq)
		}
	}
	return r
}

// find is [read.Find] for the next message of the assignment.
func (r *batchReader) find(ctx context.Context, seq uint64) (read.Message, bool, error) {
	if r.hasCopy(seq) {
		return r.copies[seq], true, nil
	}
	if len(r.unread) > 0 {
		var ahead sync.WaitGroup
		defer ahead.Wait()
		ahead.Go(func() { r.readAhead(ctx) })
	}
	return read.Find(ctx, r.worker.nc, r.worker.stream, seq)
}

func (r *batchReader) readAhead(ctx context.Context) {
	r.readAt = time.Now()
	r.drops = r.worker.drops.Load()
	ctx, cancel := context.WithTimeout(ctx, readAheadLifetime)
	defer cancel()
	r.copies = read.PeekEach(ctx, r.worker.nc, r.worker.stream, r.unread)
	r.unread = nil
}

// hasCopy reports whether a message has been read ahead, and cannot have been dropped since.
func (r *batchReader) hasCopy(seq uint64) bool {
	_, ok := r.copies[seq]
	return ok && r.drops == r.worker.drops.Load() && time.Since(r.readAt) < readAheadLifetime
}

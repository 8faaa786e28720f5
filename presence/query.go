package presence

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/directories"
)

// queryChunk is how many entries a query reads under the lock at a time. A longer hold would block a writer, and every
// Lookup behind it.
const queryChunk = 1024

// serveQuery counts or searches this node's own entries for a reader that has no copy, such as the dashboard.
func (d *Directory[T]) serveQuery(ctx context.Context, m *nats.Msg, q directories.Query) {
	d.mu.RLock()
	result := directories.Result{Count: len(d.own.items)}
	until := d.journal.seq
	d.mu.RUnlock()

	if q.Limit > 0 {
		result = d.searchJournal(q, until)
	}

	data := encodeMessage(directories.Reply{Incarnation: d.ownIncarnation(), Result: &result})
	_ = m.Respond(data) // The reader reports the missing reply.
	d.throttleReplies(ctx, len(data))
}

// searchJournal stops at the ID until, so that it finishes under constant changes.
func (d *Directory[T]) searchJournal(q directories.Query, until uint64) directories.Result {
	selection := directories.NewSelection(q)
	chunk := make([]journalEntry, queryChunk)

	for after := uint64(0); after < until; {
		d.mu.RLock()
		count := copy(chunk, d.journal.entries[d.journal.findAfter(after):])
		d.mu.RUnlock()
		if count == 0 {
			break
		}

		for _, e := range chunk[:count] {
			if e.outlives(newest) {
				selection.Add(directories.Entry{ID: e.ID, Key: e.Key, Stamp: e.Stamp, Value: e.Value})
			}
			after = e.ID
		}
	}
	return selection.Finish(d.messageLimit())
}

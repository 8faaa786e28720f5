package keys

import (
	"unique"

	"github.com/catga/catga-go/internal/inspect/waiting"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// unreadBlockSize is the number of messages in an unreadBlock.
const unreadBlockSize = 1024

// unreadCounts counts the messages after a dispatcher's cursor by kind, in stream order. It has no clock and does no I/O.
type unreadCounts []unreadBlock

// unreadBlock counts consecutive messages of a partition.
type unreadBlock struct {
	last  uint64 // a stream sequence
	size  int    // how many messages were added
	kinds waiting.Backlogs
}

// last returns the sequence of the last counted message, or 0.
func (c unreadCounts) last() uint64 {
	if len(c) == 0 {
		return 0
	}
	return c[len(c)-1].last
}

// with adds the next message.
func (c unreadCounts) with(m read.Message) unreadCounts {
	if len(c) == 0 || c[len(c)-1].size == unreadBlockSize {
		c = append(c, unreadBlock{kinds: waiting.Backlogs{}})
	}
	b := &c[len(c)-1]
	b.last = m.Seq
	b.size++
	b.kinds.Add(unique.Make(msgstore.KindOf(m.Header)).Value(), waiting.Backlog{Messages: 1, Oldest: m.Time.UTC()})
	return c
}

// without removes a message that the cursor has reached.
func (c unreadCounts) without(m read.Message) unreadCounts {
	for len(c) > 0 && c[0].last < m.Seq {
		c = c[1:]
	}
	switch {
	case len(c) == 0:
		return nil
	case c[0].last == m.Seq:
		return c[1:]
	}
	kind := msgstore.KindOf(m.Header)
	c[0].kinds[kind] = waiting.Backlog{Messages: c[0].kinds[kind].Messages - 1, Oldest: m.Time.UTC()}
	return c
}

// total returns the number of counted messages.
func (c unreadCounts) total() (n int) {
	for _, b := range c {
		for _, kind := range b.kinds {
			n += kind.Messages
		}
	}
	return n
}

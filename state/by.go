package state

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

// ErrFenced means that the message's fencing token is stale: this node was unresponsive for too long, and another node
// has taken over the key and changed the value. The handler should return.
var ErrFenced = errors.New("another node has taken over the message's key")

// Option configures [Store.Update] and [Store.Delete]. [By] is the only option.
type Option struct{ by writer }

// By makes a change idempotent: the message m changes the value exactly once, however often it is redelivered. On a
// redelivery, Update skips the change function and returns the stored value. A handler must therefore make all its
// changes to one value in a single call. A second call is skipped too, and logs a warning to [cluster.Config.Log].
//
// m must have been sent to a [cluster.Key]; a message without a key, such as one from a topic, is an error. All
// messages that change one value with By must have the same key, because only messages with the same key are ordered.
//
// A replayed dead letter counts as a new message.
func By[M any](m *cluster.Msg[M]) Option { return Option{writer{m.Key, m.Fence, m.Seq}} }

// writer identifies the message that changes a value.
type writer struct {
	key        string
	fence, seq uint64 // Msg.Fence and Msg.Seq
}

// headerBy identifies the last message that changed a value with By.
const headerBy = wire.HeaderBy

func (w writer) String() string { return fmt.Sprintf("%d %d %s", w.fence, w.seq, w.key) }

// lastWriter parses the writer from the header of a stored value. It returns the zero writer if there is none.
func lastWriter(h nats.Header) (w writer) {
	part := strings.SplitN(h.Get(headerBy), " ", 3)
	if len(part) < 3 {
		return w
	}
	w.fence, _ = strconv.ParseUint(part[0], 10, 64)
	w.seq, _ = strconv.ParseUint(part[1], 10, 64)
	w.key = part[2]
	return w
}

// checkAgainst checks whether w may change a value that last has written. It reports whether w's change was already
// applied.
func (w writer) checkAgainst(last writer) (applied bool, err error) {
	switch {
	case w.seq == 0 || w.key == "": // A message of a topic has a sequence number, but no key.
		return false, errors.New("the message has no key, which By requires: send it to cluster.Key")
	case last.seq == 0:
		return false, nil
	case w.key != last.key:
		return false, fmt.Errorf(
			"the value is changed by messages with key %.200q, but this message has key %.200q: By requires the same key",
			last.key, w.key)
	case w.fence < last.fence:
		return false, ErrFenced
	}
	return w.seq <= last.seq, nil
}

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

// ErrFenced means that another node has taken over the key of this message and has changed the value since. This handler
// did not answer for too long: let it end.
var ErrFenced = errors.New("another node has taken over the key of the message")

// Option is an option of Update and Delete: By.
type Option struct{ by writer }

// By lets a message change a value once, however often its handler runs: later runs change nothing, and Update returns
// what is stored. So call Update once for each value, and change everything in it.
//
// The message needs a key: send it to a [cluster.Key]. If several messages change a value with By, they need the same key,
// because only then they have an order.
//
// A dead letter that is replayed counts as a new message.
func By[M any](m *cluster.Msg[M]) Option { return Option{writer{m.Key, m.Fence, m.Seq}} }

// writer is the message that changes a value.
type writer struct {
	key        string
	fence, seq uint64 // those of the cluster.Msg
}

// headerBy says which message was the last one that has changed a value with By.
const headerBy = wire.HeaderBy

func (w writer) String() string { return fmt.Sprintf("%d %d %s", w.fence, w.seq, w.key) }

// lastWriter returns the writer in the header of a value, or the zero writer if there is none.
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

// after decides whether a message may change a value after the last one that did. again means that it has done so before.
func (w writer) after(last writer) (again bool, err error) {
	switch {
	case w.seq == 0:
		return false, errors.New("the message has no key, which By needs: send it to cluster.Key")
	case last.seq == 0:
		return false, nil
	case w.key != last.key:
		return false, fmt.Errorf("messages with the key %q change this value, and the key of this one is %q: By needs the same key", last.key, w.key)
	case w.fence < last.fence:
		return false, ErrFenced
	}
	return w.seq <= last.seq, nil
}

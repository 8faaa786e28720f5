package keys

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/routing/internal/request"
)

// A dispatcher notices when another node crashes. If its own node crashes, nobody else knows what that ran, and
// the reason may be one of these messages. So they are written down before they begin.

// here is what the dispatcher's own node runs of the partition.
type here struct {
	mu    sync.Mutex
	runs  map[uint64]int // how many nodes each message has crashed, if this one crashes now
	begun int            // messages

	writing sync.Mutex
	written int // of those that have begun
}

type note struct {
	Node string         `json:"node"` // its token
	Runs map[uint64]int `json:"runs"`
}

// note writes down that a message begins at this node. Those that begin meanwhile share the next write. If there
// is no room for it, the message begins nevertheless.
func (d *dispatcher) note(o order, at request.Node) {
	h := &d.here
	h.mu.Lock()
	if h.runs == nil {
		h.runs = map[uint64]int{}
	}
	h.runs[o.Seq] = o.Crashes + 1
	h.begun++
	mine := h.begun
	h.mu.Unlock()

	h.writing.Lock()
	defer h.writing.Unlock()
	if h.written >= mine {
		return
	}
	h.mu.Lock()
	n, begun := note{at.Token, maps.Clone(h.runs)}, h.begun
	h.mu.Unlock()
	ctx, cancel := context.WithTimeout(d.ctx, askLimit)
	defer cancel()
	m := &nats.Msg{Subject: d.hereSubject(), Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: encode(n)}
	_, _ = d.js.PublishMsg(ctx, m, jetstream.WithRetryAttempts(0))
	h.written = begun
}

func (h *here) ended(o order) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.runs, o.Seq)
}

// crashed returns what the node of the last dispatcher ran when it crashed: nothing if it still answers.
func (d *dispatcher) crashed(answered map[string]bool) (map[uint64]int, error) {
	stored, ok, err := streams.Get(d.ctx, d.nc, d.stream, streams.Query{LastBySubj: d.hereSubject()})
	if err != nil {
		return nil, fmt.Errorf("read what ran for partition %d: %w", d.partition, err)
	}
	n := decode[note](stored.Data)
	if !ok || answered[n.Node] {
		return nil, nil
	}
	return n.Runs, nil
}

func (d *dispatcher) hereSubject() string { return d.names.LocalCheckpointSubject(d.partition) }

package keys

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/routing/internal/request"
)

// A dispatcher notices when another node crashes, but nobody observes what its own node was running. One of those
// messages may have caused the crash, so the dispatcher persists each of them before it starts. The successor can then
// count the crash and eventually dead-letter a poison message.

// localRuns tracks the messages of the partition that run on the dispatcher's own node.
type localRuns struct {
	mu   sync.Mutex
	runs map[uint64]int // by sequence: the crash count that applies if this node crashes

	writes flight.Group[struct{}, *jetstream.PubAck]
}

// localRunsRecord is the stored form of localRuns.
type localRunsRecord struct {
	Node string         `json:"node"` // incarnation token
	Runs map[uint64]int `json:"runs"`
}

// persistLocalRun records that a message is about to start on this node. Concurrent calls share one write (group
// commit). The message starts even if the write fails, for example because the stream is full.
func (d *dispatcher) persistLocalRun(o assignment, at request.Node) {
	h := &d.local
	h.mu.Lock()
	if h.runs == nil {
		h.runs = map[uint64]int{}
	}
	h.runs[o.Seq] = o.Crashes + 1
	for _, seq := range o.otherHeads { // only heads, because a successor infers that earlier messages of the key are done
		h.runs[seq] = 1
	}
	h.mu.Unlock()
	d.writeLocalRuns(at)
}

// writeLocalRuns returns when a write has covered the present state of the local runs, or has failed.
func (d *dispatcher) writeLocalRuns(at request.Node) {
	h := &d.local
	_, _ = h.writes.Do(d.ctx, struct{}{}, func() (*jetstream.PubAck, error) {
		h.mu.Lock()
		record := localRunsRecord{at.Token, maps.Clone(h.runs)}
		h.mu.Unlock()
		ctx, cancel := context.WithTimeout(d.ctx, requestTimeout)
		defer cancel()
		m := &nats.Msg{Subject: d.localRunsSubject(d.partition), Header: nats.Header{"Nats-Rollup": {"sub"}}, Data: encodeJSON(record)}
		return write.PublishWatched(ctx, d.js, m)
	})
}

func (h *localRuns) remove(o assignment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.runs, o.Seq)
	for _, seq := range o.otherHeads {
		delete(h.runs, seq)
	}
}

// loadCrashCounts returns the crash counts of the messages that the previous dispatcher's node was running. It returns
// nil if that node is still alive.
func (d *dispatcher) loadCrashCounts(answered map[string]bool) (map[uint64]int, error) {
	stored, ok, err := read.Get(d.ctx, d.nc, d.stream, read.Query{LastBySubj: d.localRunsSubject(d.partition)})
	if err != nil {
		return nil, fmt.Errorf("read local runs of partition %d: %w", d.partition, err)
	}
	n := decodeJSON[localRunsRecord](stored.Data)
	if !ok || answered[n.Node] {
		return nil, nil
	}
	return n.Runs, nil
}

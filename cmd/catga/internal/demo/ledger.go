package demo

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/wire"
)

// ledger accounts for tiles by number. It compares those that were sent with those that the nodes report as started and
// done.
type ledger struct {
	nc *nats.Conn

	mu    sync.Mutex
	sent  int
	begun map[int]bool // started at least once
	done  map[int]bool
	again int
}

func newLedger(nc *nats.Conn) *ledger {
	return &ledger{nc: nc, begun: map[int]bool{}, done: map[int]bool{}}
}

// recordSend calls store and counts the tile if it succeeds.
func (l *ledger) recordSend(n int, store func() error) {
	if store() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent++
}

// recordReport records a line that a node has printed.
func (l *ledger) recordReport(what string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if what == reportDone {
		l.done[n] = true
		return
	}
	if l.begun[n] || l.done[n] {
		l.again++
	}
	l.begun[n] = true
}

func (l *ledger) counts() (sent, done, again int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sent, len(l.done), l.again
}

// reportTimeout is how long a node's report may lag behind its ack to NATS.
const reportTimeout = 2 * time.Second

// snapshot returns the counts. A message is lost if it is neither done nor stored in NATS. The order of the reads
// matters: sent before querying NATS and done afterwards, so that a message in transit is never counted as lost.
func (l *ledger) snapshot(ctx context.Context) dashboard.Ledger {
	for end := time.Now().Add(reportTimeout); ; {
		sent, _, _ := l.counts()
		held, err := l.countStored(ctx)
		_, done, again := l.counts()
		open := max(sent-done, 0)
		r := dashboard.Ledger{Sent: max(sent, done), Done: done, Open: open, Again: again}
		if err != nil || open <= held {
			return r
		}
		if time.Now().After(end) || sleepContext(ctx, reportTimeout/40) != nil {
			r.Lost = open - held
			r.Open = held
			return r
		}
	}
}

// countStored returns how many tiles NATS still holds, either unacknowledged or waiting for a retry.
func (l *ledger) countStored(ctx context.Context) (int, error) {
	const names = wire.Cluster("demo")
	var back struct{ State struct{ Messages int } }
	reply, err := l.nc.RequestWithContext(ctx, "$JS.API.STREAM.INFO."+names.Stream(wire.Later), nil)
	if err == nil {
		err = json.Unmarshal(reply.Data, &back)
	}
	if err != nil {
		return 0, err
	}
	consumer := names.Stream(wire.Work) + "." + wire.ClassicNaming.WorkConsumer("tile.render")
	if reply, err = l.nc.RequestWithContext(ctx, "$JS.API.CONSUMER.INFO."+consumer, nil); err != nil {
		return 0, err
	}
	var info struct {
		Waiting int `json:"num_pending"`
		Running int `json:"num_ack_pending"`
	}
	err = json.Unmarshal(reply.Data, &info)
	return back.State.Messages + info.Waiting + info.Running, err
}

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

// ledger counts tiles by their numbers: what the sender has stored, and what the nodes say that they have begun and done.
type ledger struct {
	nc *nats.Conn

	mu    sync.Mutex
	sent  int
	begun map[int]bool // that are not done
	done  map[int]bool
	again int
}

func newLedger(nc *nats.Conn) *ledger {
	return &ledger{nc: nc, begun: map[int]bool{}, done: map[int]bool{}}
}

// send counts a tile if it is stored.
func (l *ledger) send(n int, store func() error) {
	if store() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent++
}

// hear takes what a node says.
func (l *ledger) hear(what string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if what == saysDone {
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

// hearLimit is how long a line of a node may take to arrive. The acknowledgement to NATS can be faster.
const hearLimit = 2 * time.Second

// read returns the counts. A message is lost if it is not done, and NATS does not have it any more. What was sent is
// counted before NATS is asked, and what is done after that, so a message on its way is not lost.
func (l *ledger) read(ctx context.Context) dashboard.Ledger {
	for end := time.Now().Add(hearLimit); ; {
		sent, _, _ := l.counts()
		held, err := l.held(ctx)
		_, done, again := l.counts()
		open := max(sent-done, 0)
		r := dashboard.Ledger{Sent: max(sent, done), Done: done, Open: open, Again: again}
		if err != nil || open <= held {
			return r
		}
		if time.Now().After(end) || pause(ctx, hearLimit/40) != nil {
			r.Lost = open - held
			r.Open = held
			return r
		}
	}
}

// held returns how many tiles NATS has that no node has acknowledged, or that a node has given back.
func (l *ledger) held(ctx context.Context) (int, error) {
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

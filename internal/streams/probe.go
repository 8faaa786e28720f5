package streams

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go"
)

// A poll may be answered by a replica that lags behind the one that was probed. Polling therefore continues for
// settleRounds after the last new message, and is repeated once in every recheckRounds.
const settleRounds, recheckRounds = 2, 30

// ActivityProbe lets a poller of many subjects skip the rounds in which a stream has been idle, at the cost of one small
// request per round. The zero value is ready to use. It is not safe for concurrent use.
type ActivityProbe struct {
	end        uint64 // A lower bound of the stream's last sequence.
	idleRounds int
}

// ShouldPoll reports whether the stream may have messages that the previous rounds have not seen.
func (p *ActivityProbe) ShouldPoll(ctx context.Context, nc *nats.Conn, stream string) (bool, error) {
	page, err := Page(ctx, nc, stream, Query{Seq: p.end + 1, NextBySubj: ">", Batch: 1})
	if err != nil {
		return false, err
	}
	if p.idleRounds++; len(page) > 0 {
		p.end, p.idleRounds = page[0].Seq+uint64(page[0].Pending()), 0
	}
	return p.idleRounds <= settleRounds || p.idleRounds%recheckRounds == 0, nil
}

// Pending returns how many more messages match the [Page] request that has returned m.
func (m Message) Pending() (n int) {
	if values := m.Header["Nats-Num-Pending"]; len(values) > 0 {
		n, _ = strconv.Atoi(values[len(values)-1]) // The server's value follows any that the sender set.
	}
	return n
}

package read

import (
	"context"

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
	page, err := PeekPage(ctx, nc, stream, Query{Seq: p.end + 1, NextBySubj: ">", Batch: 1})
	if err != nil {
		return false, err
	}
	if p.idleRounds++; len(page) > 0 {
		p.end, p.idleRounds = page[0].Seq, 0
		if !page[0].uncounted {
			p.end += uint64(page[0].Pending())
		}
	}
	return p.idleRounds <= settleRounds || p.idleRounds%recheckRounds == 0, nil
}

package streams

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// NextEach returns the first message at or after each of the sequences, or a zero Message if there is none. The requests
// are pipelined, so the caller bounds their number by the size of the replies.
//
// Prefer it to Page for a bucket with many keys. For each batch, the server visits every key of a bucket in order to
// count the remaining messages, and accepts no writes in the meantime.
//
// The messages come from any replica. A replica stores messages in order, so one that lags can only miss the newest, and
// the leader confirms that there is no message.
func NextEach(ctx context.Context, nc *nats.Conn, stream string, seqs []uint64) ([]Message, error) {
	replies, inbox := make(chan *nats.Msg, len(seqs)), nc.NewInbox()+"."
	sub, err := nc.ChanSubscribe(inbox+"*", replies)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.
	subject := "$JS.API.DIRECT.GET." + stream
	for i, seq := range seqs {
		request := fmt.Appendf(nil, `{"seq":%d,"next_by_subj":">"}`, seq)
		if err := nc.PublishRequest(subject, inbox+strconv.Itoa(i), request); err != nil {
			return nil, ExplainTimeout(nc, err, subject)
		}
	}
	quiet := time.NewTimer(RequestTimeout)
	defer quiet.Stop()
	found := make([]Message, len(seqs))
	for range seqs {
		select {
		case m := <-replies:
			quiet.Reset(RequestTimeout)
			if i, err := strconv.Atoi(m.Subject[len(inbox):]); err == nil && i >= 0 && i < len(found) {
				found[i] = DecodeDirect(m)
			}
		case <-quiet.C:
			return nil, ExplainTimeout(nc, context.DeadlineExceeded, subject)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for i, m := range found {
		if m.Seq != 0 {
			continue
		}
		if found[i], _, err = Get(ctx, nc, stream, Query{Seq: seqs[i], NextBySubj: ">"}); err != nil {
			return nil, err
		}
	}
	return found, nil
}

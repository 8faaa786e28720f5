package streams

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// GetRange returns the messages among n consecutive sequences, in order. The requests are pipelined, so the caller
// bounds n by the size of the replies. If replicated is set, the leader confirms each gap, because a replica may lag.
//
// Prefer it to Page for a stream with many subjects. For each page, the server visits all subjects to count the
// remaining messages, and accepts no writes in the meantime.
func GetRange(ctx context.Context, nc *nats.Conn, stream string, first uint64, n int, replicated bool) ([]Message, error) {
	replies, inbox := make(chan *nats.Msg, n), nc.NewInbox()+"."
	sub, err := nc.ChanSubscribe(inbox+"*", replies)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // It fails only if the connection is closed.
	subject := "$JS.API.DIRECT.GET." + stream
	for i := range n {
		if err := nc.PublishRequest(subject, inbox+strconv.Itoa(i), fmt.Appendf(nil, `{"seq":%d}`, first+uint64(i))); err != nil {
			return nil, ExplainTimeout(nc, err, subject)
		}
	}
	quiet := time.NewTimer(RequestTimeout)
	defer quiet.Stop()
	slots, absent := make([]Message, n), make([]bool, n)
	for range n {
		select {
		case m := <-replies:
			quiet.Reset(RequestTimeout)
			if i, err := strconv.Atoi(m.Subject[len(inbox):]); err == nil && i >= 0 && i < n {
				slots[i], absent[i] = DecodeDirect(m), !replicated && m.Header.Get("Status") == "404"
			}
		case <-quiet.C:
			return nil, ExplainTimeout(nc, context.DeadlineExceeded, subject)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	var all []Message
	for i := 0; i < n; i++ {
		m := slots[i]
		if absent[i] {
			continue
		}
		if m.Seq == 0 {
			var ok bool
			m, ok, err = Get(ctx, nc, stream, Query{Seq: first + uint64(i), NextBySubj: ">"})
			if err != nil || !ok || m.Seq >= first+uint64(n) {
				return all, err
			}
			i = int(m.Seq - first)
		}
		all = append(all, m)
	}
	return all, nil
}

package read

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
)

// For each page, the server visits every subject of the stream in order to count the remaining messages, and accepts no
// writes in the meantime. Streams with many subjects are therefore read with pipelined requests for single messages.
// The caller bounds their number by the size of the replies.

// NextEach returns the first message at or after each of the sequences, or a zero Message if it is confirmed that there
// is none.
func NextEach(ctx context.Context, nc *nats.Conn, stream string, seqs []uint64) ([]Message, error) {
	queries := make([]Query, len(seqs))
	for i, seq := range seqs {
		queries[i] = Query{Seq: seq, NextBySubj: ">"}
	}
	found, err := readerOf(nc, stream).askEach(ctx, queries)
	if err != nil {
		return nil, err
	}

	var missed []int
	for i, m := range found {
		if m.Seq == 0 {
			missed = append(missed, i)
		}
	}
	slices.SortFunc(missed, func(a, b int) int { return cmp.Compare(seqs[a], seqs[b]) })
	for _, i := range missed {
		m, ok, err := Get(ctx, nc, stream, queries[i])
		if err != nil {
			return nil, err
		}
		if !ok { // That also answers the queries for later sequences.
			break
		}
		found[i] = m
	}
	return found, nil
}

// GetRange returns the messages among n consecutive sequences, in order.
func GetRange(ctx context.Context, nc *nats.Conn, stream string, first uint64, n int) ([]Message, error) {
	queries := make([]Query, n)
	for i := range queries {
		queries[i].Seq = first + uint64(i)
	}
	slots, err := readerOf(nc, stream).askEach(ctx, queries)
	if err != nil {
		return nil, err
	}
	// A gap is proven by the message that follows it. If that lies within the gap, the rest has to be proven again.
	var gaps []uint64
	for i, m := range slots {
		if m.Seq == 0 && (i == 0 || slots[i-1].Seq != 0) {
			gaps = append(gaps, first+uint64(i))
		}
	}
	for len(gaps) > 0 {
		next, err := NextEach(ctx, nc, stream, gaps)
		if err != nil {
			return nil, err
		}
		gaps = nil
		for _, m := range next {
			if i := m.Seq - first; m.Seq >= first && i < uint64(n) && slots[i].Seq == 0 {
				if slots[i] = m; i+1 < uint64(n) && slots[i+1].Seq == 0 {
					gaps = append(gaps, m.Seq+1)
				}
			}
		}
	}
	var all []Message
	for _, m := range slots {
		if m.Seq != 0 {
			all = append(all, m)
		}
	}
	return all, nil
}

// PeekEach returns those of the messages with the given sequences that a replica supplies without delay. A sequence that
// the result omits proves nothing, and has to be read with [Find]. No request is hedged, because that would multiply the
// load of a server that is merely busy.
func PeekEach(ctx context.Context, nc *nats.Conn, stream string, seqs []uint64) map[uint64]Message {
	r := readerOf(nc, stream)
	patience, ok := r.plainPatience()
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	found := make(map[uint64]Message, len(seqs))
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, seq := range seqs {
		requests.Go(func() {
			if m, ok := r.requestPlainly(ctx, seq); ok {
				mu.Lock()
				defer mu.Unlock()
				found[seq] = m
			}
		})
	}
	requests.Wait()
	return found
}

// askEach returns the message that a replica has supplied for each query, or a zero Message.
func (r reader) askEach(ctx context.Context, queries []Query) ([]Message, error) {
	answers, err := r.askCurrentReplicas(ctx, queries...)
	if err != nil && !isUnusable(err) {
		return nil, err
	}
	found := make([]Message, len(queries))
	for i, messages := range answers {
		if len(messages) > 0 {
			found[i] = messages[0]
		}
	}
	return found, nil
}

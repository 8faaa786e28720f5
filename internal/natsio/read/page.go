package read

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/nats-io/nats.go"
)

// leaderPageSize limits a page that has to be read from the leader, one message at a time.
const leaderPageSize = 64

// shortRead is how many requests All sends to the leader before a sample of the replicas is worth its cost. After a stall,
// followers lag and all nodes poll, so their samples would outnumber all other requests.
const shortRead = 3

// Page returns the next messages of a NextBySubj query, up to q.Batch. It returns none only if it is confirmed that there
// are none. A page may end early, so its length says nothing about what follows.
func Page(ctx context.Context, nc *nats.Conn, stream string, q Query) ([]Message, error) {
	r := readerOf(nc, stream)
	return r.readPage(ctx, q, r.askCurrentReplicas)
}

func (r reader) readPage(ctx context.Context, q Query, ask func(context.Context, ...Query) ([][]Message, error)) ([]Message, error) {
	get := getter(ctx, r.nc, r.stream)
	if q.StartTime != nil {
		first, ok, err := get(Query{StartTime: q.StartTime, NextBySubj: q.NextBySubj})
		if !ok {
			return nil, err
		}
		q.Seq, q.StartTime = first.Seq, nil
	}
	found, err := ask(ctx, q)
	switch {
	case isUnusable(err):
	case err != nil:
		return nil, err
	case len(found[0]) > 0:
		return found[0], nil
	default:
		q.Batch = 1 // Another replica will probably have the rest.
	}
	return pageFromLeader(q, get)
}

// pageFromLeader assembles the page for a NextBySubj query from single messages.
func pageFromLeader(q Query, get getFunc) (page []Message, err error) {
	for size := 0; len(page) < min(max(q.Batch, 1), leaderPageSize) && (q.MaxBytes == 0 || size < q.MaxBytes); {
		m, ok, err := get(Query{Seq: max(q.Seq, 1), NextBySubj: q.NextBySubj})
		if !ok && len(page) == 0 {
			return nil, err
		}
		if !ok { // The next page meets the end, or the error, again.
			break
		}
		m.uncounted = true
		page = append(page, m)
		size += len(m.Data)
		q.Seq = m.Seq + 1
	}
	return page, nil
}

// PeekPage is like Page, but an empty page is not confirmed. It also accepts a MultiLast query, whose result may omit a
// subject. It suits a poll that is repeated anyway. Unlike Page, it fails if the NATS user may not use direct gets.
func PeekPage(ctx context.Context, nc *nats.Conn, stream string, q Query) ([]Message, error) {
	r := readerOf(nc, stream)
	found, err := r.askReplicas(ctx, q)
	if err == nil {
		return found[0], nil
	}
	if !errors.Is(err, errNoReplica) {
		return nil, err
	}
	if len(q.MultiLast) > 0 {
		return r.lastFromLeader(ctx, q)
	}
	return pageFromLeader(q, func(q Query) (Message, bool, error) { return Peek(ctx, nc, stream, q) })
}

// lastFromLeader assembles the page for a MultiLast query from single messages. Like a replica's, the page is complete up
// to its last message, so it omits those that are stored while it is being read.
func (r reader) lastFromLeader(ctx context.Context, q Query) (page []Message, err error) {
	info, err := r.peekInfo(ctx)
	if err != nil {
		return nil, err
	}
	for _, subject := range q.MultiLast {
		m, ok, err := Peek(ctx, r.nc, r.stream, Query{LastBySubj: subject})
		if err != nil {
			return nil, err
		}
		if ok && m.Seq >= q.Seq && m.Seq <= info.State.LastSeq {
			m.uncounted = true
			page = append(page, m)
		}
	}
	slices.SortFunc(page, func(a, b Message) int { return cmp.Compare(a.Seq, b.Seq) })
	return page, nil
}

// All yields the messages of a NextBySubj query in order, up to the confirmed end. Without a Batch, every message comes
// from the leader. An error ends the sequence.
func All(ctx context.Context, nc *nats.Conn, stream string, q Query) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		for q, paged, requests := q, q.Batch > 0, 0; ; requests++ {
			if paged && requests < shortRead && q.StartTime == nil && readerOf(nc, stream).needsSample() {
				paged = false
			}

			var page []Message
			var err error
			if paged {
				page, err = Page(ctx, nc, stream, q)
			} else {
				page, err = pageFromLeader(Query{Seq: q.Seq, NextBySubj: q.NextBySubj}, getter(ctx, nc, stream))
			}
			if err != nil {
				yield(Message{}, err)
			}
			if len(page) == 0 {
				return
			}
			for _, m := range page {
				if !yield(m, nil) {
					return
				}
			}
			// At the end of a replica, the leader most likely has no more either, and says so at less cost.
			last := page[len(page)-1]
			q.Seq, paged = last.Seq+1, q.Batch > 0 && last.Pending() > 0
		}
	}
}

func getter(ctx context.Context, nc *nats.Conn, stream string) getFunc {
	return func(q Query) (Message, bool, error) { return Get(ctx, nc, stream, q) }
}

// Count returns the number of messages that match q.NextBySubj from q.Seq or q.StartTime on, and the first of them. The
// server counts them for the header of a batched read, so the cost does not grow with their number unless direct gets
// are unavailable.
func Count(ctx context.Context, nc *nats.Conn, stream string, q Query) (n int, first Message, err error) {
	r := readerOf(nc, stream)
	if err := r.confirmQuorum(ctx); err != nil {
		return 0, first, err
	}
	for q.Batch = 1; ; {
		page, err := r.readPage(ctx, q, r.askFreshestReplica)
		if len(page) == 0 {
			return n, first, err
		}
		m := page[0]
		if n++; n == 1 {
			first = m
		}
		if !m.uncounted {
			return n + m.Pending(), first, nil
		}
		q.Seq, q.StartTime = m.Seq+1, nil
	}
}

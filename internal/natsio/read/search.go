package read

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// The server has two searches that go wrong after the newest messages have been removed, so their answers are only hints:
//
//   - It finds a time by a binary search over its storage blocks. A block without messages counts as older than any time,
//     so the search can pass over messages, and even report that there are none.
//   - It can look for the last message of a filter where a removed one was, and report that there is none. A subject that
//     holds one message at a time, such as a key, is not affected.

type getFunc func(Query) (Message, bool, error)

// Last returns the last message that matches a filter, with the timeout of [Get]. Unlike Query.LastBySubj, it
// confirms that no later one exists, and works if several messages match and are not removed in order.
func Last(ctx context.Context, nc *nats.Conn, stream, filter string) (m Message, ok bool, err error) {
	ctx, cancel := natsio.WithIdleTimeout(ctx)
	defer cancel()
	r := readerOf(nc, stream)
	return findLast(filter, func(q Query) (Message, bool, error) { return r.getConfirmed(ctx, q) })
}

func findLast(filter string, get getFunc) (Message, bool, error) {
	if m, ok, err := get(Query{LastBySubj: filter}); ok || err != nil {
		return m, ok, err
	}
	s := bisection{filter: filter, get: get, isBefore: func(Message) bool { return true }, low: 1}
	for step := uint64(1); s.err == nil && s.high == 0; step *= 2 {
		s.probe(s.low + step - 1)
	}
	if s.finish(); s.err != nil {
		return Message{}, false, s.err
	}
	return s.before, s.before.Seq > 0, nil
}

// findByTime returns the first message that matches q.NextBySubj and was stored at or after q.StartTime. It searches
// backwards from the server's answer, in growing steps. A correct answer usually costs one or two more requests.
func findByTime(q Query, get getFunc) (Message, bool, error) {
	isOlder := func(m Message) bool { return m.Time.Before(*q.StartTime) }
	m, ok, err := get(q)
	if err == nil && (!ok || isOlder(m)) {
		m, ok, err = findLast(q.NextBySubj, get)
	}
	if !ok || isOlder(m) {
		return Message{}, false, err
	}
	s := bisection{filter: q.NextBySubj, get: get, isBefore: isOlder, low: 1, high: m.Seq, after: m}
	s.probe(1) // Sequences do not start at 1, so the steps could take long to find out that nothing is older.
	for step, oldest := uint64(1), s.low; s.err == nil && s.low == oldest && s.low < s.high; step *= 2 {
		s.probe(s.high - min(step, s.high-s.low))
	}
	if s.finish(); s.err != nil {
		return Message{}, false, s.err
	}
	return s.after, s.after.Seq > 0, nil
}

// bisection finds the point in a stream at which isBefore turns false.
type bisection struct {
	filter   string
	get      getFunc
	isBefore func(Message) bool

	low, high     uint64  // The point lies between them. high is 0 while it is unknown.
	before, after Message // The last message before low and the first one from high on, if there are any.
	err           error
}

func (s *bisection) probe(seq uint64) {
	m, ok, err := s.get(Query{Seq: seq, NextBySubj: s.filter})
	switch {
	case err != nil:
		s.err = err
	case ok && s.isBefore(m):
		s.low, s.before = m.Seq+1, m
	default:
		s.high, s.after = seq, m
	}
}

func (s *bisection) finish() {
	for s.err == nil && s.low < s.high {
		s.probe(s.low + (s.high-s.low)/2)
	}
}

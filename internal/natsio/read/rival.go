package read

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// A leader whose disk hangs, or whose routes carry messages again before they carry Raft, does not learn of its successor.
// This rival keeps answering from its old copy, replies do not name their server, and NATS passes on only the first one.
// From outside, a rival cannot be told from a server that is down. While a replica is silent, reads therefore rely on
// replies that carry their own proof:
//
//   - A description of the stream carries its own confirmation. It has the last sequence, and says whether a subject has messages.
//   - The answer to a MultiLast query says how far its replica has got.
//
// Where neither settles a query, a sample of direct gets gives every replica the chance to contradict the answer.

// getBesideRival is getConfirmed while the leader may have a rival.
func (r reader) getBesideRival(ctx context.Context, q Query) (m Message, ok bool, err error) {
	if isLiteral(q.LastBySubj) {
		return r.proveLast(ctx, q.LastBySubj)
	}
	describing, cancel := context.WithCancel(ctx)
	defer cancel()
	var answer sync.WaitGroup
	answer.Go(func() {
		m, ok, err = r.askLeader(ctx, q)
		if err != nil || provesItself(q, ok) {
			cancel()
		}
	})
	info, infoErr := r.readInfo(describing)
	answer.Wait()
	switch {
	case err != nil, provesItself(q, ok):
		return m, ok, err
	case infoErr != nil:
		return Message{}, false, infoErr
	case q.LastBySubj == "":
		return r.findOverlooked(ctx, info, q)
	}
	later, exists, err := r.findOverlooked(ctx, info, Query{Seq: m.Seq + 1, NextBySubj: q.LastBySubj})
	if !exists {
		return m, ok && err == nil, err
	}
	last, exists, err := r.findOverlooked(ctx, info, q)
	if !exists {
		return later, err == nil, err
	}
	return last, true, nil
}

// isLiteral reports whether a filter is one subject. A wildcard can match too many for the server to count or list.
func isLiteral(filter string) bool {
	isWildcard := func(token string) bool { return token == "*" || token == ">" }
	return filter != "" && !slices.ContainsFunc(strings.Split(filter, "."), isWildcard)
}

// proveLast returns the last message of a subject. That takes one round trip, and another for each replica that is behind.
func (r reader) proveLast(ctx context.Context, subject string) (Message, bool, error) {
	needed := uint64(math.MaxUint64) // Every write that preceded the call has at most this sequence.
	for attempt := range sampleSize {
		var m Message
		var applied uint64
		var readErr error
		var answer sync.WaitGroup
		reading, cancel := context.WithCancel(ctx)
		answer.Go(func() { m, applied, readErr = r.askForLast(reading, subject) })
		info, n, err := CountSubjects(ctx, r.nc, r.stream, subject)
		if err == nil && n > 0 {
			answer.Wait()
		}
		cancel()
		answer.Wait()
		if err != nil || n == 0 {
			return Message{}, false, err
		}
		if readErr != nil {
			return Message{}, false, readErr
		}
		needed = min(needed, info.State.LastSeq)
		if m.Seq != 0 && applied >= needed {
			return m, true, nil
		}
		if !natsio.Sleep(ctx, time.Duration(attempt)*lagBackoff) {
			break
		}
	}
	return Message{}, false, fmt.Errorf("read stream %s: %w", r.stream, giveUp(ctx, ErrLagging))
}

// askForLast returns the last message of a subject at some replica, and the last sequence of that replica. Without direct
// gets, it has to take a leader's word.
func (r reader) askForLast(ctx context.Context, subject string) (m Message, applied uint64, err error) {
	if r.allowsDirectGets(ctx) {
		answers, err := r.exchangeWithReplicas(ctx, Query{MultiLast: []string{subject}, Batch: 1})
		if err == nil && len(answers[0].messages) > 0 {
			return answers[0].messages[0].asStored(), answers[0].applied, nil
		}
		if !isUnusable(err) {
			return Message{}, 0, err
		}
	}
	m, _, err = r.askLeader(ctx, Query{LastBySubj: subject})
	return m, math.MaxUint64, err
}

func (r reader) allowsDirectGets(ctx context.Context) bool {
	return !time.Now().Before(r.facts().unusableUntil) && access.Allows(ctx, r.nc, r.directSubject())
}

// findOverlooked returns the message that matches q, if a possible rival was wrong to say that there is none.
func (r reader) findOverlooked(ctx context.Context, info *jetstream.StreamInfo, q Query) (Message, bool, error) {
	isOutOfRange := info.State.Msgs == 0 || q.Seq > info.State.LastSeq
	if isOutOfRange || !r.allowsDirectGets(ctx) {
		return Message{}, false, nil
	}
	// The silent replica also has messages that were removed long ago. A message that has only just been removed may have
	// hidden another match, so the search ends with a sample that shows nothing new.
	removed := map[uint64]bool{}
	for {
		found, err := r.collectAnswers(ctx, q)
		found = slices.DeleteFunc(found, func(m Message) bool { return removed[m.Seq] })
		if err != nil || len(found) == 0 {
			return Message{}, false, err
		}
		if q.LastBySubj != "" {
			slices.Reverse(found)
		}
		for _, m := range found {
			isGone, err := r.proveRemoved(ctx, m)
			if err != nil {
				return Message{}, false, err
			}
			if !isGone {
				return m.asStored(), true, nil
			}
			removed[m.Seq] = true
		}
	}
}

// proveRemoved reports whether a message that some replica has is no longer in the stream. A replica that passes over it to a
// later one proves that, because it has received both.
func (r reader) proveRemoved(ctx context.Context, m Message) (bool, error) {
	last, _, err := r.proveLast(ctx, m.Subject)
	if err != nil || last.Seq <= m.Seq {
		return last.Seq < m.Seq, err
	}
	found, err := r.collectAnswers(ctx, Query{Seq: m.Seq, NextBySubj: m.Subject})
	return slices.ContainsFunc(found, func(next Message) bool { return next.Seq > m.Seq }), err
}

// collectAnswers returns the distinct messages with which the replicas answer a query, in the order of the stream.
func (r reader) collectAnswers(ctx context.Context, q Query) ([]Message, error) {
	answers, err := r.askReplicas(ctx, slices.Repeat([]Query{q}, sampleSize)...)
	if err != nil && !isUnusable(err) {
		return nil, err
	}
	found := slices.Concat(answers...)
	slices.SortFunc(found, func(a, b Message) int { return cmp.Compare(a.Seq, b.Seq) })
	return slices.CompactFunc(found, func(a, b Message) bool { return a.Seq == b.Seq }), nil
}

// asStored returns the answer to a direct get in the form in which the leader returns a message.
func (m Message) asStored() Message {
	m.uncounted = m.Header.Get(wire.HeaderNumPending) == ""
	return Message{Subject: m.Subject, Seq: m.Seq, Time: m.Time, Header: m.StoredHeader(), Data: m.Data}
}

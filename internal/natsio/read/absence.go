package read

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// nats-server answers "no message found" for every error of its store, such as a block that it cannot open. Two other
// answers tell that from an absence, each in one round trip:
//
//   - The server counts the subjects that match a filter in its memory.
//   - A last message that precedes a sequence shows that none follows.

// ErrUnreadable means that a stream has a message which its server has failed to return. It is transient.
var ErrUnreadable = errors.New("the NATS server cannot read from its storage: check its log, its disk and its limit of open files")

// anySubject matches every subject of a cluster. For ">", the server would look only at the last sequence.
const anySubject = "*.>"

type proofKey struct{}

// ProveAbsence returns a context whose reads by subject fail with [ErrUnreadable] instead of taking an error of the
// server's store for an absence. A miss then takes one more round trip, unless a [GroupRead] answers it.
// Reads of one sequence and searches by time have no such proof.
func ProveAbsence(ctx context.Context) context.Context {
	return context.WithValue(ctx, proofKey{}, true)
}

// getProven is getConfirmed, and proves an absence if ctx asks for that.
func (r reader) getProven(ctx context.Context, q Query) (Message, bool, error) {
	m, ok, err := r.getConfirmed(ctx, q)
	if ok || err != nil || ctx.Value(proofKey{}) == nil || access.WasDenied(r.nc, r.infoSubject()) {
		return m, ok, err
	}

	exists, err := r.hasMatch(ctx, q)
	if errors.Is(err, natsio.ErrDenied) { // A user that may only read messages has to take the server's word.
		return Message{}, false, nil
	}
	if !exists || err != nil {
		return Message{}, false, err
	}

	m, ok, err = r.getConfirmed(ctx, q) // The message may just have been stored.
	if !ok && err == nil {
		err = fmt.Errorf("read stream %s: %w", r.stream, ErrUnreadable)
	}
	return m, ok, err
}

// hasMatch reports whether the stream is known to have a message for a query that has found none.
func (r reader) hasMatch(ctx context.Context, q Query) (bool, error) {
	filter := q.LastBySubj + q.NextBySubj
	switch filter {
	case "":
		return false, nil
	case ">":
		filter = anySubject
	}

	if q.Seq <= 1 {
		_, exists, err := r.findSubject(ctx, filter)
		return exists, err
	}

	last, ok, err := r.askLeader(ctx, Query{LastBySubj: filter})
	if ok || err != nil {
		return last.Seq >= q.Seq, err
	}
	info, exists, err := r.findSubject(ctx, filter)
	if !exists {
		return false, err
	}
	// Where a subject has several messages, the server can overlook the last one without an error: see search.go.
	return info.Config.MaxMsgsPerSubject == 1 && info.State.LastSeq >= q.Seq, nil
}

// FindSubject is like [PeekInfo], and also reports whether a subject has a message, even an unreadable one. Only the
// answer that it has one is confirmed.
func FindSubject(ctx context.Context, nc *nats.Conn, stream, subject string) (*jetstream.StreamInfo, bool, error) {
	return readerOf(nc, stream).findSubject(ctx, subject)
}

func (r reader) findSubject(ctx context.Context, filter string) (*jetstream.StreamInfo, bool, error) {
	info, n, err := r.requestSubjects(ctx, filter, pastLastSubject)
	if n > 0 && !IsSingleServer(r.nc) { // A deposed leader still has the messages that were removed since.
		info, n, err = CountSubjects(ctx, r.nc, r.stream, filter)
	}
	return info, n > 0 && err == nil, err
}

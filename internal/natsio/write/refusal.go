package write

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// A rival leader receives every write too, and refuses it if its outdated copy says so. While one may exist, the reason for
// a refusal is therefore checked with a confirmed read, and an ack that arrives in the meantime wins. A barrier write could
// not replace that read, because a full stream refuses it too.

// judge decides what the refusals of one message mean.
type judge struct {
	js        jetstream.JetStream
	m         *nats.Msg
	stream    string
	witness   *read.Witness
	condition condition
	hasDoubt  bool // An earlier refusal may have come from a rival.
}

// condition is the revision that a subject must have. The zero value means that a write is unconditional.
type condition struct {
	subject  string
	revision uint64
}

// ruling is what a reply has turned out to mean.
type ruling struct {
	ack    *jetstream.PubAck // set if the message is stored
	err    error
	isOpen bool // Sending the message again may settle it.
}

// newJudge must be called before the message is sent. The caller sends judge.m, and closes the witness.
func newJudge(ctx context.Context, js jetstream.JetStream, m *nats.Msg) judge {
	j := judge{js: js, m: m, stream: wire.StreamOfSubject(m.Subject), condition: conditionOf(m)}
	j.witness = read.NewWitness(js.Conn(), j.stream)
	if j.condition.subject == "" || read.IsSingleServer(js.Conn()) {
		return j
	}
	j.witness.Prepare(ctx)                                        // Conflicts are ordinary, unlike other refusals.
	if j.condition.subject == m.Subject && idOf(m.Header) == "" { // A read has to recognize the message.
		j.m = &nats.Msg{Subject: m.Subject, Header: maps.Clone(m.Header), Data: m.Data}
		WithID(rand.Text())(j.m.Header)
	}
	return j
}

func conditionOf(m *nats.Msg) (c condition) {
	if text := m.Header.Get(jetstream.ExpectedLastSubjSeqHeader); text != "" {
		c.subject = cmp.Or(m.Header.Get(jetstream.ExpectedLastSubjSeqSubjHeader), m.Subject)
		c.revision, _ = strconv.ParseUint(text, 10, 64) // The server ignores or refuses anything else.
	}
	return c
}

func idOf(h nats.Header) string { return h.Get(jetstream.MsgIDHeader) }

// dependsOnServer reports whether err is a refusal of a message that another leader may have accepted. The others, such as
// that of an invalid header, follow from the message and the configuration of the stream.
func dependsOnServer(err error) bool {
	if natsio.Code(err) == 0 {
		return false
	}
	return natsio.IsRevisionConflict(err) || natsio.IsFull(err) || !natsio.IsPermanent(err)
}

// doubt returns the error of a write whose refusal is not confirmed. It hides a reason from which callers would conclude
// that the message is not stored.
func doubt(refusal error) error {
	if natsio.Code(refusal) == 0 || natsio.IsAccountOrServerFull(refusal) {
		return fmt.Errorf("%w (%w)", natsio.ErrUnconfirmed, refusal)
	}
	return fmt.Errorf("%w (%s)", natsio.ErrUnconfirmed, refusal.Error())
}

// rule judges the error of an attempt.
func (j *judge) rule(ctx context.Context, refusal error) ruling {
	if !dependsOnServer(refusal) {
		if j.hasDoubt {
			return ruling{err: doubt(refusal)}
		}
		return ruling{err: refusal}
	}
	isSole, err := j.witness.Vouch(ctx)
	if isSole && natsio.IsReplicating(refusal) {
		err := fmt.Errorf("an earlier write to %s is still being replicated: NATS may have no quorum (%w)", j.m.Subject, refusal)
		return ruling{err: err, isOpen: true}
	}
	if isSole {
		return ruling{err: refusal}
	}
	j.hasDoubt = true
	var r ruling
	if err == nil {
		r, err = j.checkState(ctx, refusal)
	}
	if err != nil {
		return ruling{err: fmt.Errorf("%w: %w", doubt(refusal), err)}
	}
	return r
}

// checkState looks for a reason to refuse the message in the confirmed state of the stream.
func (j *judge) checkState(ctx context.Context, refusal error) (ruling, error) {
	id := idOf(j.m.Header)
	isConditional := j.condition.subject != ""
	if isConditional {
		switch last, err := j.readLast(ctx, refusal); {
		case err != nil:
			return ruling{}, err
		case last.Seq == j.condition.revision:
		case id != "" && idOf(last.Header) == id:
			return ruling{ack: &jetstream.PubAck{Stream: j.stream, Sequence: last.Seq}}, nil
		default:
			return ruling{err: newConflict()}, nil
		}
	}
	if natsio.IsAccountOrServerFull(refusal) { // The state of a stream does not show these limits.
		return ruling{err: doubt(refusal)}, nil
	}
	if natsio.IsFull(refusal) {
		info, err := read.Info(ctx, j.js, j.stream, j.m.Subject)
		if err != nil || !hasSpace(info, j.m) {
			return ruling{err: refusal}, err
		}
	}
	return ruling{err: doubt(refusal), isOpen: isConditional || id != ""}, nil
}

// readLast returns the last message of the subject of the condition, or any that has superseded the expected one.
func (j *judge) readLast(ctx context.Context, refusal error) (read.Message, error) {
	q := read.Query{LastBySubj: j.condition.subject}
	if j.condition.revision > 0 && natsio.IsRevisionConflict(refusal) { // A revision never returns, so a later one proves itself.
		if m, _, _ := read.Peek(ctx, j.js.Conn(), j.stream, q); m.Seq > j.condition.revision {
			return m, nil
		}
	}
	m, _, err := read.Get(ctx, j.js.Conn(), j.stream, q)
	return m, err
}

func newConflict() error {
	return &jetstream.APIError{Code: 400, ErrorCode: jetstream.JSErrCodeStreamWrongLastSequence, Description: "wrong last sequence"}
}

// What a store adds to the size of a message.
const fileOverhead, memoryOverhead = 34, 16

// hasSpace reports whether a stream that refuses new messages when it is full would accept m.
func hasSpace(info *jetstream.StreamInfo, m *nats.Msg) bool {
	exceeds := func(n uint64, limit int64) bool { return limit > 0 && n > uint64(limit) }
	size := m.Size() + fileOverhead
	if info.Config.Storage == jetstream.MemoryStorage {
		size = m.Size() + memoryOverhead
	}
	isSubjectFull := info.Config.DiscardNewPerSubject && exceeds(info.State.Subjects[m.Subject]+1, info.Config.MaxMsgsPerSubject)
	return !isSubjectFull && !exceeds(info.State.Msgs+1, info.Config.MaxMsgs) &&
		!exceeds(info.State.Bytes+uint64(size), info.Config.MaxBytes)
}

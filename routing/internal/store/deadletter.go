package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/deadletters"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
)

const stackLimit = 4 << 10 // bytes

// Bury stores e as a dead letter after that many attempts.
func (s *Store) Bury(ctx context.Context, e *Entry, attempts int, reason error) error {
	letter := e.copy(s.names.Subject(wire.DeadLetter, e.Kind), s.Name(e)+".dead",
		wire.HeaderDeadReason, outcome.OneLine(reason), wire.HeaderDeadNode, s.Node,
		wire.HeaderDeadAttempts, strconv.Itoa(attempts), wire.HeaderDeadSubject, s.names.Absolute(e.Home))
	if p, ok := errors.AsType[*handler.PanicError](reason); ok {
		letter.Header[wire.HeaderDeadStack] = []string{strconv.Quote(p.Stack[:min(len(p.Stack), stackLimit)])}
	}
	return s.putCopy(ctx, letter)
}

// putCopy stores a message that was stored before. A copy has more headers, so those that only explain it are left out if
// the stream would not take it. Otherwise a message of the largest size could neither move nor become a dead letter.
func (s *Store) putCopy(ctx context.Context, m *nats.Msg) error {
	excess := func() int {
		size := m.Size() - len(m.Subject)
		return max(size-int(s.NC.MaxPayload()), size-len(m.Data)-HeaderLimit)
	}
	if excess() > 0 {
		delete(m.Header, wire.HeaderDeadStack)
	}
	if reason := m.Header.Get(wire.HeaderDeadReason); reason != "" && excess() > 0 {
		m.Header[wire.HeaderDeadReason] = []string{strings.ToValidUTF8(reason[:max(len(reason)-excess(), 0)], "")}
	}
	for _, name := range [...]string{
		wire.HeaderDeadReason, wire.HeaderDeadAttempts, HeaderFailures, HeaderDeliveries, wire.HeaderSent, wire.HeaderFrom, wire.HeaderDeadNode, HeaderID, wire.HeaderMsgID, wire.HeaderDeadSubject,
	} {
		if excess() > 0 {
			delete(m.Header, name)
		}
	}
	return s.put(ctx, m)
}

// letter reads a dead letter.
func (s *Store) letter(m streams.Message) deadletters.Letter {
	h := m.Header
	l := deadletters.Letter{
		Seq: m.Seq, Kind: strings.TrimPrefix(m.Subject, s.dead.Prefix), ID: idOf(h), From: h.Get(wire.HeaderFrom),
		Node: h.Get(wire.HeaderDeadNode), Reason: h.Get(wire.HeaderDeadReason), Subject: h.Get(wire.HeaderDeadSubject),
		Sent: sentAt(h, m.Time), Died: m.Time, Header: h, Data: m.Data,
	}
	l.Stack, _ = strconv.Unquote(h.Get(wire.HeaderDeadStack))
	l.Attempts, _ = strconv.Atoi(h.Get(wire.HeaderDeadAttempts))
	return l
}

// again sends the message of a dead letter to where it was. If that was a node that is gone now, any node that handles
// the kind gets it. Its attempts are counted anew.
func (s *Store) again(ctx context.Context, l deadletters.Letter) error {
	header := nats.Header{}
	maps.Copy(header, l.Header)
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return wire.IsNATSHeader(name) || strings.HasPrefix(name, wire.DeadHeaderPrefix) ||
			name == HeaderFailures || name == HeaderDeliveries || name == wire.HeaderSent
	})
	header[HeaderID] = []string{l.ID}
	// If the letter cannot be removed, the next Replay does not send the message twice.
	header[wire.HeaderMsgID] = []string{fmt.Sprintf("replay.%d.%d", l.Seq, l.Died.UnixNano())}
	return s.putCopy(ctx, &nats.Msg{Subject: s.Subject(s.replayTo(l).Destination(l.Kind)), Header: header, Data: l.Data})
}

// replayTo returns who gets the message of a dead letter.
func (s *Store) replayTo(l deadletters.Letter) Target {
	to, _ := wire.ParseDestination(s.names.Relative(l.Subject))
	if to.IsKeyed() {
		return to
	}
	switch {
	case to != All:
	case l.Header.Get(HeaderSelect) != "":
		to = Chosen(l.Node)
	default: // only this node has not handled it
		to = Node(l.Node)
	}
	node, ok := to.ToNode()
	switch {
	case ok && !s.Gone(node):
		return to
	case to.IsChosen():
		if id, ok := s.Choose(l.Kind, l.Header); ok {
			return Chosen(id)
		}
		return to // it waits until a node matches the selector
	}
	return Any
}

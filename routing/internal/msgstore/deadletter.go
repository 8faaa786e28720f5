package msgstore

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/inspect/deadletters"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/stats"
)

const stackLimit = 4 << 10 // bytes

// NewFinalFailure returns what a dead letter keeps of the reason for giving up on a message.
func NewFinalFailure(attempts int, reason error) *wire.FinalFailure {
	f := &wire.FinalFailure{Attempts: attempts, Reason: outcome.OneLine(reason)}
	if p, ok := errors.AsType[*handler.PanicError](reason); ok {
		f.Stack = p.Stack[:min(len(p.Stack), stackLimit)]
	}
	return f
}

// addFinalFailure lets a delayed copy carry f, which may be nil, with as much text as the size limits allow.
func (s *Store) addFinalFailure(m *nats.Msg, f *wire.FinalFailure) {
	const margin = 2 << 10 // for the headers of later copies
	delete(m.Header, wire.HeaderDeadPending)
	if f == nil {
		return
	}
	size := m.Size() + margin
	space := min(int(s.NC.MaxPayload())-size, HeaderLimit-(size-len(m.Data)))
	m.Header.Set(wire.HeaderDeadPending, f.Shorten(base64.StdEncoding.DecodedLen(space)).Header())
}

// PutDeadLetter stores e as a dead letter, with the number of attempts and the reason for giving up.
//
// If DEAD is full, the finished dead letter waits in LATER for the time that blockedDelay returns, and is then forwarded
// like any due message. Neither the handler nor the dead-letter hook has to run again.
func (s *Store) PutDeadLetter(
	ctx context.Context, e *Entry, attempts int, reason error, blockedDelay func() time.Duration,
) error {
	failure := NewFinalFailure(attempts, reason)
	letter := e.newCopy(s.names.Subject(wire.DeadLetter, e.Kind), s.UniqueName(e)+".dead",
		wire.HeaderDeadReason, failure.Reason, wire.HeaderDeadNode, s.Node,
		wire.HeaderDeadAttempts, strconv.Itoa(attempts), wire.HeaderDeadSubject, s.names.Absolute(e.Destination))
	delete(letter.Header, wire.HeaderLastError)
	delete(letter.Header, wire.HeaderDeadPending)
	wire.NoteDeadLetter(letter.Header, e.Sent, s.handlerSeq(e))
	if failure.Stack != "" {
		letter.Header[wire.HeaderDeadStack] = []string{strconv.Quote(failure.Stack)}
	}
	err := s.putCopy(ctx, letter)
	if !errors.Is(err, outcome.ErrFull) {
		return err
	}
	name, destination := wire.BlockedName(s.UniqueName(e)), s.names.Relative(letter.Subject)
	if failed := s.setDueTime(ctx, name, destination, time.Time{}, blockedDelay(), shareForStarted, letter); failed != nil {
		return errors.Join(err, failed)
	}
	return s.putMessage(ctx, letter)
}

// handlerSeq returns the sequence that a handler sees in e, or 0 unless e is an event or in the queue of its key.
func (s *Store) handlerSeq(e *Entry) uint64 {
	isEvent := strings.HasPrefix(e.Stream, e.Kind+".") && e.Header.Get(wire.HeaderEvent) != "" // See EventEntry.
	if family, _ := s.names.ParseSubject(e.Subject); isEvent || family == wire.Keyed {
		return e.Seq
	}
	return 0
}

// putCopy stores a copy of a message that was stored before.
func (s *Store) putCopy(ctx context.Context, m *nats.Msg) error {
	s.fitCopy(m)
	return s.putMessage(ctx, m)
}

// fitCopy drops informational headers, least important first, while the additional headers of a copy take it past the size
// limits. Otherwise a message of the maximum size could be neither moved nor dead-lettered.
func (s *Store) fitCopy(m *nats.Msg) {
	excess := func() int {
		size := m.Size() - len(m.Subject)
		return max(size-int(s.NC.MaxPayload()), size-len(m.Data)-HeaderLimit)
	}
	// A direct get adds headers of its own, and a leaf node disconnects if they take the reply past max_payload.
	const directGetBytes = 512
	if excess()+directGetBytes > 0 {
		delete(m.Header, wire.HeaderDeadStack)
	}
	if reason := m.Header.Get(wire.HeaderDeadReason); reason != "" && excess()+directGetBytes > 0 {
		keep := max(len(reason)-excess()-directGetBytes, 0)
		m.Header[wire.HeaderDeadReason] = []string{strings.ToValidUTF8(reason[:keep], "")}
	}
	for _, name := range [...]string{
		wire.HeaderDeadReason, wire.HeaderDeadAttempts, HeaderFailures, wire.HeaderFailing, HeaderDeliveries, wire.HeaderSent,
		wire.HeaderOriginal, wire.HeaderReplay, wire.HeaderFrom, wire.HeaderDeadNode, HeaderID, wire.HeaderMsgID,
		wire.HeaderBroadcast, wire.HeaderDeadSubject,
	} {
		if excess() > 0 {
			delete(m.Header, name)
		}
	}
}

// parseDeadLetter parses a message of DEAD.
func (s *Store) parseDeadLetter(m read.Message) stats.DeadLetter {
	h := m.Header
	l := stats.DeadLetter{
		Seq: m.Seq, Kind: strings.TrimPrefix(m.Subject, s.dead.Prefix), ID: idOf(h), From: h.Get(wire.HeaderFrom),
		Node: h.Get(wire.HeaderDeadNode), Reason: h.Get(wire.HeaderDeadReason), Subject: h.Get(wire.HeaderDeadSubject),
		Sent: sentAt(h, m.Time), Died: m.Time, Header: h, Key: h.Get(HeaderKey), Lane: h.Get(HeaderLane),
	}
	l.Message = stats.Raw{Name: l.Kind, ContentType: h.Get(headers.ContentType), Data: m.Data}
	l.Stack, _ = strconv.Unquote(h.Get(wire.HeaderDeadStack))
	l.Attempts, _ = strconv.Atoi(h.Get(wire.HeaderDeadAttempts))
	return l
}

// resendDeadLetters sends the messages of dead letters again, and returns the result for each. No message is stored unless
// the earlier ones with its key are.
func (s *Store) resendDeadLetters(ctx context.Context, letters []stats.DeadLetter) []error {
	errs := make([]error, len(letters))
	subscribed, err := s.findSubscriptions(ctx, letters)
	if err != nil {
		return slices.Repeat([]error{err}, len(letters))
	}

	out := make([]*nats.Msg, len(letters))
	reportResults := make([]func(error), len(letters))
	mayBeJobs := !s.Jobs.ConcernsNoJob(ctx, len(letters))
	_ = flight.ForEach(len(letters), len(letters), func(i int) error {
		l := letters[i]
		out[i], errs[i] = s.encodeReplay(l, subscribed[l.Kind])
		if errs[i] == nil && mayBeJobs {
			reportResults[i] = s.Jobs.ReportReplay(ctx, l.ID, l.Kind, l.Header, l.Seq)
		}
		return nil
	})

	s.storeReplays(ctx, out, errs)

	_ = flight.ForEach(len(letters), len(letters), func(i int) error {
		if reportResults[i] != nil {
			reportResults[i](errs[i])
		}
		return nil
	})
	return errs
}

// findSubscriptions reports for the kinds of the dead letters of events whether their subscriptions exist.
func (s *Store) findSubscriptions(ctx context.Context, letters []stats.DeadLetter) (map[string]bool, error) {
	subscribed := map[string]bool{}
	for _, l := range letters {
		if _, isKnown := subscribed[l.Kind]; isKnown || l.Header.Get(wire.HeaderEvent) == "" {
			continue
		}
		exists, err := s.hasSubscription(ctx, l.Kind)
		if outcome.Ignore(err, natsio.ErrDenied) != nil {
			return nil, err
		}
		subscribed[l.Kind] = exists
	}
	return subscribed, nil
}

// storeReplays stores the messages that are not nil, and sets their results in errs.
func (s *Store) storeReplays(ctx context.Context, ms []*nats.Msg, errs []error) {
	keyed, unkeyed := map[string]batch{}, map[string]batch{} // by stream
	for i, m := range ms {
		if m == nil {
			continue
		}
		if !s.isEvent(m) { // See admitParts.
			var done func()
			if done, errs[i] = s.Admit(ctx, m); errs[i] == nil {
				defer done()
			}
		}

		stream := s.names.StreamOf(m.Subject)
		if m.Header.Get(HeaderKey) != "" {
			keyed[stream] = keyed[stream].add(m, &errs[i])
		} else if errs[i] == nil {
			unkeyed[stream] = unkeyed[stream].add(m, &errs[i])
		}
	}

	for _, b := range unkeyed {
		s.storeEach(ctx, b)
	}
	for _, b := range keyed {
		s.storeInOrder(ctx, b)
	}
}

// encodeReplay returns the message of a dead letter, with its attempt count reset. isSubscribed says that its kind is that of
// an existing subscription.
func (s *Store) encodeReplay(l stats.DeadLetter, isSubscribed bool) (*nats.Msg, error) {
	to, isBroadcast, err := s.replayTarget(l)
	if err != nil {
		return nil, err
	}
	header := nats.Header{}
	maps.Copy(header, l.Header)
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return wire.IsNATSHeader(name) || strings.HasPrefix(name, wire.DeadHeaderPrefix) ||
			slices.Contains([]string{HeaderFailures, wire.HeaderFailing, HeaderDeliveries, wire.HeaderSent, wire.HeaderAccepted, wire.HeaderJobAgain}, name)
	})
	header[HeaderID] = []string{l.ID}
	if isBroadcast {
		header.Set(wire.HeaderBroadcast, "1")
	}
	wire.NoteDeadLetter(header, l.Sent, 0) // The dead letter of an earlier release lacks this header.
	// The ID is deterministic, so that a second replay is deduplicated if the dead letter could not be removed.
	header[wire.HeaderMsgID] = []string{fmt.Sprintf("%s%d.%d", wire.ReplayIDPrefix, l.Seq, l.Died.UnixNano())}
	m := &nats.Msg{Subject: s.Subject(to.Destination(l.Kind)), Header: header, Data: l.Message.Data}
	// An event returns to the end of the events, where the order of its key, the limits and rewinds apply to it.
	if kind := header.Get(wire.HeaderEvent); kind != "" && isSubscribed {
		m.Subject = s.Subject(Subscribers.Destination(kind))
		header[wire.HeaderSubscription] = []string{l.Kind}
	}
	s.fitCopy(m)
	return m, nil
}

// checkDeadLetterDrops returns the result of checkDeadLetterDrop for each dead letter.
func (s *Store) checkDeadLetterDrops(ctx context.Context, letters []stats.DeadLetter) []error {
	errs := make([]error, len(letters))
	if s.Jobs.ConcernsNoJob(ctx, len(letters)) {
		return errs
	}

	_ = flight.ForEach(len(letters), len(letters), func(i int) error {
		errs[i] = s.checkDeadLetterDrop(ctx, letters[i])
		return nil
	})
	return errs
}

// checkDeadLetterDrop returns an error if the undos of a job depend on a dead letter.
func (s *Store) checkDeadLetterDrop(ctx context.Context, l stats.DeadLetter) error {
	if l.Header.Get(wire.HeaderID) == "" || l.Header.Get(wire.HeaderEvent) != "" { // Only a sender that chose the ID starts a job.
		return nil
	}
	err := s.Jobs.CheckDeadLetterDrop(ctx, l.ID, l.Kind, l.Header, l.Seq)
	if errors.Is(err, jobrecord.ErrNotDroppable) {
		return deadletters.MustStay(err)
	}
	return err
}

// replayTarget returns where a dead letter is replayed: at its original target or, if that is a node that is gone, at
// another node that handles the kind. A node's copy of a broadcast goes only to that node, because the others have theirs.
func (s *Store) replayTarget(l stats.DeadLetter) (to Target, isBroadcast bool, err error) {
	to, _ = wire.ParseDestination(s.names.Relative(l.Subject))
	isBroadcast = to == All || l.Header.Get(wire.HeaderBroadcast) != ""
	if to == All {
		to = Node(l.Node)
	}
	node, isForNode := to.ToNode()
	switch {
	case to.IsKeyed(), isForNode && !s.Gone(node), isBroadcast && s.MayReturn(node):
		return to, isBroadcast, nil
	case isBroadcast:
		return to, true, deadletters.MustStay(outcome.NotDelivered(fmt.Errorf(
			"replay dead letter %d: %w: it is the copy of a broadcast for %s, which is gone: drop it", l.Seq, outcome.ErrNoMember, node)))
	case to.IsChosen():
		if id, ok := s.Choose(l.Kind, l.Header); ok {
			return Chosen(id), false, nil
		}
		return to, false, nil // The message waits there until a node matches the selector.
	}
	return Any, false, nil
}

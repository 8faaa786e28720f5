package msgstore

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/policy/cron"
	"github.com/catga/catga-go/internal/wire"
)

// A delayed message with an ID first expects its subject to be empty, so a new ID costs no further request. After a conflict,
// it replaces the pending message with the steps of firing.go.

// mayReplace reports whether m can replace another message. That of a job can replace only a copy of itself, whose firing
// stands in for it.
func (m Message) mayReplace() bool {
	return m.isDelayed() && m.ID != "" && m.Header.Get(wire.HeaderJob) == ""
}

// replacement is a delayed message that has found its subject taken.
type replacement struct {
	s          *Store
	out        *nats.Msg
	isRelative bool // whether its due time comes from Message.After

	lost      error     // set once an attempt may have stored it
	displaced time.Time // the earliest due time of the messages that such an attempt may have replaced
}

// replaceIfTaken takes the result of the first attempt to store out, the encoded form of m, and returns the result of the send.
func (s *Store) replaceIfTaken(ctx context.Context, m Message, out *nats.Msg, result error) error {
	if !natsio.IsRevisionConflict(result) {
		return result
	}

	r := &replacement{s: s, out: out, isRelative: m.At.IsZero()}
	if errors.Is(result, outcome.ErrUnknown) {
		r.lost = natsio.ErrUnconfirmed
	}
	if err := r.store(ctx); err != nil {
		return err
	}

	if err := s.secureSuccessor(ctx, out, r.displaced); err != nil {
		return outcome.Unknown(natsio.ExplainFull(err, s.Stream(Later)))
	}
	return nil
}

// store is a compare-and-swap loop. It ends when the message is stored, or when a later send has superseded it.
func (r *replacement) store(ctx context.Context) error {
	var first read.Message
	for attempt := 0; ; attempt++ {
		pending, err := r.readPending(ctx)
		if errors.Is(err, natsio.ErrDenied) {
			r.s.warnOfUnguardedReplacement(access.GetMessage(r.s.Stream(Later)))
			delete(r.out.Header, jetstream.ExpectedLastSubjSeqHeader)
			return r.publish(ctx, time.Time{})
		}
		if err != nil {
			return r.explain(err)
		}

		if attempt == 0 {
			first = pending
		}
		if isSameSend(pending.Header, r.out.Header) || r.isSupersededBy(pending, first) {
			return nil
		}

		due, _ := cron.At(pending.Header.Get(wire.HeaderSchedule))
		if r.s.mayBeFiring(pending, due) {
			if err := r.awaitFiring(ctx); err != nil {
				return r.explain(err)
			}
		}

		write.IfRevision(pending.Seq)(r.out.Header)
		if err := r.publish(ctx, due); !natsio.IsRevisionConflict(err) {
			return err
		}
	}
}

// readPending returns the message on the subject, or the zero message.
func (r *replacement) readPending(ctx context.Context) (read.Message, error) {
	get := access.GetMessage(r.s.Stream(Later))
	isStillDenied := !r.s.couldReadLater && !access.Allows(ctx, r.s.NC, get) // Allows can take a round trip.
	if isStillDenied || access.WasDenied(r.s.NC, get) {
		return read.Message{}, natsio.ErrDenied
	}
	pending, _, err := r.s.readLater(ctx, r.out.Subject)
	return pending, err
}

// isSupersededBy reports whether the pending message comes from a concurrent send that counts as the later one. Yielding to it
// keeps the senders of a busy ID from starving. first is the message that this send has read first.
func (r *replacement) isSupersededBy(pending, first read.Message) bool {
	isConcurrent := pending.Seq != 0 && !isSameSend(pending.Header, first.Header)
	return isConcurrent && acceptedAt(pending.Header) >= acceptedAt(r.out.Header) && !mayHaveStaleFiring(pending)
}

// awaitFiring waits for a barrier. That does not count toward a relative delay, which could otherwise be over when the message
// is stored, so that each send of a debounced ID would have to wait for its predecessor.
func (r *replacement) awaitFiring(ctx context.Context) error {
	began := time.Now()
	err := r.s.awaitBarrier(ctx)
	if r.isRelative {
		due, _ := cron.At(r.out.Header.Get(wire.HeaderSchedule))
		r.out.Header.Set(wire.HeaderSchedule, formatDueTime(due.Add(time.Since(began))))
	}
	return err
}

// publish stores the message in place of one with the given due time.
func (r *replacement) publish(ctx context.Context, due time.Time) error {
	recordDue(r.out.Header, wire.HeaderReplacedDue, due)
	err := outcome.Ignore(r.s.putAfterFailure(ctx, r.out, r.lost), outcome.ErrDuplicate) // It can only duplicate itself.
	if errors.Is(err, outcome.ErrUnknown) {
		r.lost = natsio.ErrUnconfirmed
	}
	if !errors.Is(err, outcome.ErrNotDelivered) {
		r.displaced = earlierOf(r.displaced, due)
	}
	return err
}

// explain gives an error between two writes the outcome of the send.
func (r *replacement) explain(err error) error {
	if r.lost != nil {
		return outcome.Unknown(err)
	}
	return r.s.explainPutError(r.out.Subject, err)
}

func isSameSend(a, b nats.Header) bool { return a.Get(wire.HeaderDelay) == b.Get(wire.HeaderDelay) }

// acceptedAt returns when a delayed message was sent, in Unix nanoseconds, or 0 if it does not say.
func acceptedAt(h nats.Header) int64 {
	at, _ := strconv.ParseInt(h.Get(wire.HeaderAccepted), 10, 64)
	return at
}

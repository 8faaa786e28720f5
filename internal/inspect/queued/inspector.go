package queued

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/pace"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// Inspector gives access to the waiting messages of a cluster. All exported fields are required. It is safe for
// concurrent use.
type Inspector struct {
	NC      *nats.Conn
	JS      jetstream.JetStream
	Cluster wire.Cluster
	// Decode parses a stored message that is addressed to the given subject.
	Decode func(m read.Message, subject string) Message
	// DelayedSubject returns a wildcard for the delayed messages with an ID.
	DelayedSubject func(id string) string
	// MakeDue makes a message in LATER due immediately. It returns false if the message is gone.
	MakeDue func(context.Context, read.Message) (bool, error)
	// GuardRemoval calls a function that removes messages from LATER, so that their firing cannot delete a later message.
	GuardRemoval func(context.Context, []read.Message, func() (hasRemoved bool, err error)) error
	// Ask calls the given nodes, and returns their answers and errors.
	Ask func(ctx context.Context, ids []string, kind string, question []byte) (map[string][]byte, map[string]error, error)
	// Handlers returns the members that handle a kind.
	Handlers func(kind string) []string
	// ReadPauses returns since when each kind that is paused in the whole cluster has been paused.
	ReadPauses func(context.Context) (map[string]time.Time, error)
	// StoreDeadLetter stores a copy of a message as a dead letter, and fails its job.
	StoreDeadLetter func(context.Context, Message) error
	Dispatchers     Dispatchers
	Subscriptions   Subscriptions
	// Jobs cancels the jobs of dropped messages.
	Jobs jobstore.Reporter

	pacer pace.Pacer
}

var errUnselective = errors.New("the filter would drop the messages of every kind: " +
	"set a kind, group, key, lane, node, ID or header, or confirm with All")

// Find yields the messages that match f. An error ends the sequence.
func (in *Inspector) Find(ctx context.Context, f Filter) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		s := &scan{Inspector: in, filter: f}
		err := s.run(read.AsOfNow(ctx), func(_ queue, b batch) (bool, error) {
			return !slices.ContainsFunc(b.waiting, func(m Message) bool { return !yield(m, nil) }), nil
		})
		if err != nil {
			yield(Message{}, err)
		}
	}
}

// Count returns the number of messages that match f.
func (in *Inspector) Count(ctx context.Context, f Filter) (int, error) {
	s := &scan{Inspector: in, filter: f, counting: true}
	err := s.run(read.AsOfNow(ctx), func(queue, batch) (bool, error) { return true, nil })
	return s.progress.Matched, err
}

// A purge that could not identify all delivered messages is repeated, until the handlers in front of them have returned.
const (
	dropAgainDelay = 250 * time.Millisecond
	dropAgainFor   = 20 * time.Second
)

var errUnidentified = fmt.Errorf("%w: some messages were delivered and have come back, and NATS cannot tell them from finished "+
	"ones while an earlier one is running or does not match: repeat the drop later, or with only the kind", outcome.ErrUnconfirmed)

// DropAll removes the messages that match f and returns their number, also after an error.
func (in *Inspector) DropAll(ctx context.Context, f Filter) (dropped int, err error) {
	if !f.isSelective() && !f.All {
		return 0, outcome.Invalid(errUnselective)
	}
	for giveUp := (time.Time{}); ; f.Progress = nil {
		s := &scan{Inspector: in, filter: f, dropping: true}
		err = s.run(ctx, func(q queue, b batch) (bool, error) {
			n, err := s.dropBatch(ctx, q, b)
			dropped += n
			return true, err
		})
		isAtLimit := f.Limit > 0 && s.progress.Matched >= f.Limit
		if err = errors.Join(err, s.finishDrops(ctx)); err != nil || !s.isUnsure || isAtLimit {
			return dropped, err
		}
		if f.Limit = max(f.Limit-s.progress.Matched, 0); giveUp.IsZero() {
			giveUp = time.Now().Add(dropAgainFor)
		}
		if f.SentBefore.IsZero() { // Otherwise a busy sender would keep the purge going.
			f.SentBefore = in.Jobs.Now()
		}
		if time.Now().After(giveUp) || !natsio.Sleep(ctx, dropAgainDelay) {
			return dropped, errUnidentified
		}
	}
}

// Get returns the message with a reference.
func (in *Inspector) Get(ctx context.Context, ref string) (Message, error) {
	_, m, err := (&scan{Inspector: in}).lookUp(ctx, ref)
	return m, err
}

// Drop removes the message with a reference. Once it has canceled a job, it succeeds even if the message has just left.
func (in *Inspector) Drop(ctx context.Context, ref string) error {
	s := &scan{Inspector: in}
	q, m, err := s.lookUp(ctx, ref)
	if err != nil {
		return err
	}
	n, err := s.drop(ctx, q, []Message{m})
	if err = errors.Join(err, s.refusal, s.finishDrops(ctx)); err == nil && n <= s.tooLate && !s.hasCanceled {
		return notQueued(ref)
	}
	return err
}

// RunNow ends the delay or backoff of the message with a reference.
func (in *Inspector) RunNow(ctx context.Context, ref string) error {
	q, m, err := (&scan{Inspector: in}).lookUp(ctx, ref)
	if err != nil {
		return err
	}
	timed, ok := q.(timedQueue)
	if !ok || m.State == stats.QueuedReady {
		return outcome.Conflict(fmt.Errorf("%w: %s is due and only waits for its turn", outcome.ErrNotDelayed, ref))
	}
	in.Jobs.ReportDue(ctx, m.ID, m.Kind, m.Header)
	if ok, err = timed.makeDue(ctx, m); err == nil && !ok {
		return notQueued(ref)
	}
	return err
}

func notQueued(ref string) error {
	return fmt.Errorf("%w: %s has started, was dropped, or has moved to another queue", outcome.ErrNotQueued, ref)
}

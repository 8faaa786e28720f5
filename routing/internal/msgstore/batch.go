package msgstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// maxReservedBytes limits how much space a batch reserves in LATER before it stores the messages. A reservation is
// forgotten when the stream's size is next read, so a large batch could otherwise overflow LATER and evict messages.
const maxReservedBytes = 256 << 10

// maxConcurrentReplacements limits the requests of one batch that wait in the queue of the server's API.
const maxConcurrentReplacements = 256

// SendBatch stores many messages. It returns nil if all of them were stored, and otherwise one error per message, as
// [Store.Send] would return it.
func (s *Store) SendBatch(ctx context.Context, ms []Message) []error {
	errs := s.sendAll(ctx, ms, Message.needsOrder)
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return errs
	}
	return nil
}

// SendGroup is like SendBatch, but one message may be stored although an earlier one with its key has failed. It always
// returns one result per message.
func (s *Store) SendGroup(ctx context.Context, ms []Message) []error {
	return s.sendAll(ctx, ms, func(Message) bool { return false })
}

func (m Message) needsOrder() bool {
	isOrdered := m.To.IsKeyed() || m.To.IsTopic() || m.isOrderedEvent()
	return isOrdered && !m.isDelayed()
}

// batch holds encoded messages, and where their outcomes go.
type batch struct {
	ms   []*nats.Msg
	errs []*error
}

func (b batch) add(m *nats.Msg, err *error) batch {
	return batch{append(b.ms, m), append(b.errs, err)}
}

func (s *Store) sendAll(ctx context.Context, ms []Message, needsOrder func(Message) bool) []error {
	out, errs := make([]*nats.Msg, len(ms)), make([]error, len(ms))
	byStream := map[string]batch{}
	var inOrder batch
	reserved := 0
	for i, m := range ms {
		out[i], errs[i] = s.encodeMessage(ctx, m)
		if errs[i] == nil && !s.isEvent(out[i]) { // See admitParts.
			var done func()
			if done, errs[i] = s.Admit(ctx, out[i]); errs[i] == nil {
				defer done()
			}
		}
		if needsOrder(m) {
			inOrder = inOrder.add(out[i], &errs[i])
			continue
		}
		if errs[i] != nil {
			continue
		}
		stream := s.names.StreamOf(out[i].Subject)
		byStream[stream] = byStream[stream].add(out[i], &errs[i])
		if m.isDelayed() {
			reserved += len(m.Data) + headerAllowance
		}
		if reserved > maxReservedBytes {
			s.storeEach(ctx, byStream[stream])
			delete(byStream, stream)
			reserved = 0
		}
	}
	for _, b := range byStream {
		s.storeEach(ctx, b)
	}
	s.storeInOrder(ctx, inOrder)
	s.replaceAllTaken(ctx, ms, out, errs)
	for i, m := range ms {
		if m.To == All && !m.isDelayed() && natsio.FullnessOf(errs[i]) == natsio.StreamFull {
			errs[i] = s.putAtDestination(ctx, out[i])
		}
	}
	return errs
}

// replaceAllTaken calls replaceIfTaken for the messages of a batch. Of several with the same subject, it stores only the last,
// whose result the others share.
func (s *Store) replaceAllTaken(ctx context.Context, ms []Message, out []*nats.Msg, errs []error) {
	var taken []int
	last := map[string]int{}
	for i := range ms {
		isTaken := natsio.IsRevisionConflict(errs[i])
		if isTaken {
			taken = append(taken, i)
		}
		if ms[i].mayReplace() && (isTaken || errs[i] == nil) {
			last[out[i].Subject] = i
		}
	}

	skipped := map[string][]wire.Row{}
	byID := map[string][]int{} // The rows with one ID share their condition, so concurrent ones would keep conflicting.
	for _, i := range taken {
		if subject := out[i].Subject; last[subject] != i {
			skipped[subject] = append(skipped[subject], rowOf(ms[i].Header))
		} else {
			byID[ms[i].ID] = append(byID[ms[i].ID], i)
		}
	}

	ids := slices.Sorted(maps.Keys(byID))
	_ = flight.ForEach(maxConcurrentReplacements, len(ids), func(n int) error {
		for _, i := range byID[ids[n]] {
			errs[i] = s.replaceIfTaken(ctx, ms[i], out[i], errs[i], skipped[out[i].Subject]...)
		}
		return nil
	})
	for _, i := range taken {
		errs[i] = errs[last[out[i].Subject]]
	}
}

// writerOf returns the batch writer of the stream that stores a subject.
func (s *Store) writerOf(subject string) *write.GroupCommit {
	stream := s.names.StreamOf(subject)
	w, ok := s.writers.Load(stream)
	if !ok {
		w, _ = s.writers.LoadOrStore(stream, &write.GroupCommit{Pipelined: stream == s.Stream(Later) || stream == s.Stream(Fanout)})
	}
	return w.(*write.GroupCommit)
}

// storeEach stores messages of one stream. Those without an ack, for example after a lost connection, are published again.
func (s *Store) storeEach(ctx context.Context, b batch) {
	for part := range s.admitParts(ctx, b) {
		ms, errs := part.ms, part.errs
		if *errs[0] != nil {
			continue
		}

		waiting, stop := s.resender.Watch(ctx, ms[0].Subject)
		attempts := s.writerOf(ms[0].Subject).WriteAll(waiting, s.JS, ms)
		stop()
		var retries sync.WaitGroup
		for i, a := range attempts {
			retry := func() { *errs[i] = s.putAfterFailure(ctx, ms[i], a.Lost()) }
			switch {
			case a.Seq != 0, errors.Is(a.Err, outcome.ErrDuplicate):
				*errs[i] = a.Err
			case natsio.IsRevisionConflict(a.Err): // A delayed message has to replace another one.
				*errs[i] = outcome.NotDelivered(a.Err)
			case a.Lost() != nil && ctx.Err() != nil:
				*errs[i] = outcome.Unknown(outcome.Ended(ctx))
			case a.Err == nil, natsio.Code(a.Err) == natsio.CodeBusy: // The stream is slow or overloaded.
				retry()
			default:
				retries.Go(retry)
			}
		}
		retries.Wait()
	}
}

// storeInOrder stores messages with the same key or topic in order. After one fails, the remaining ones are not sent.
func (s *Store) storeInOrder(ctx context.Context, b batch) {
	if len(b.ms) == 0 {
		return
	}

	skipped := outcome.NotDelivered(errors.New("an earlier message with the same key or topic failed"))
	hasFailed := false
	unsent := b.errs
	for part := range s.admitParts(ctx, b) {
		ms, errs := part.ms, part.errs
		unsent = unsent[len(errs):]
		var together write.Attempt
		if !slices.ContainsFunc(errs, func(err *error) bool { return *err != nil }) {
			together = write.AllOrNone(ctx, s.JS, ms)
		}
		if together.Seq != 0 {
			continue
		}
		for i, err := range errs {
			switch {
			case hasFailed && together.Lost() != nil:
				*err = outcome.Unknown(together.Lost())
			case hasFailed:
				*err = skipped
			case *err == nil:
				*err = s.putAfterFailure(ctx, ms[i], together.Lost())
			}
			hasFailed = *err != nil && !errors.Is(*err, outcome.ErrDuplicate)
		}
		if hasFailed {
			break
		}
	}

	for _, err := range unsent {
		*err = skipped
	}
}

package msgstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
)

// maxReservedBytes limits how much space a batch reserves in LATER before it stores the messages. A reservation is
// forgotten when the stream's size is next read, so a large batch could otherwise overflow LATER and evict messages.
const maxReservedBytes = 256 << 10

// SendBatch stores many messages. It returns nil if all of them were stored, and otherwise one error per message, as
// [Store.Send] would return it.
//
// Concurrent single sends are not grouped into batches. The server stages each atomic batch in files of its own, which
// costs more than the disk syncs that a small group would save.
func (s *Store) SendBatch(ctx context.Context, ms []Message) []error {
	out, errs := make([]*nats.Msg, len(ms)), make([]error, len(ms))
	byStream := map[string][]int{} // An atomic batch cannot span streams.
	var single, inOrder []int
	oneByOne, reserved := false, 0
	storeIndividually := func(part []int, lost error) bool {
		for _, i := range part { // The IDs stay the same, so messages that were stored are deduplicated.
			errs[i] = lost // This error remains if ctx is already done.
		}
		for part := range write.SplitBatch(out, part) {
			s.storePipelined(ctx, out, part, errs)
		}
		return true
	}
	var admitted []func()
	defer func() {
		for _, done := range admitted {
			done()
		}
	}()
	for i, m := range ms {
		out[i], errs[i] = s.encodeMessage(ctx, m)
		if errs[i] == nil {
			var done func()
			if done, errs[i] = s.Admit(ctx, out[i]); errs[i] == nil {
				admitted = append(admitted, done)
			}
		}
		switch {
		case (m.To.IsKeyed() || m.To.IsTopic() || m.isOrderedEvent()) && !m.isDelayed():
			inOrder = append(inOrder, i)
			oneByOne = oneByOne || errs[i] != nil || !fitsAtomicBatch(m)
		case errs[i] != nil:
		case s.atomicBatches && fitsAtomicBatch(m) && m.To != All && !m.isDelayed():
			stream := s.names.StreamOf(out[i].Subject)
			byStream[stream] = append(byStream[stream], i)
		default:
			single = append(single, i)
		}
		if m.isDelayed() && errs[i] == nil {
			if reserved += len(m.Data) + headerAllowance; reserved > maxReservedBytes {
				storeIndividually(single, nil)
				single, reserved = nil, 0
			}
		}
	}
	for _, all := range byStream {
		s.unorderedBatches.Store(ctx, s.JS, out, all, storeIndividually)
	}
	storeIndividually(single, nil)
	s.storeInOrder(ctx, out, inOrder, errs, !oneByOne)
	for i, m := range ms {
		if m.To == All && !m.isDelayed() && natsio.FullnessOf(errs[i]) == natsio.StreamFull {
			errs[i] = s.putAtDestination(ctx, out[i])
		}
		if m.ID == "" && errors.Is(errs[i], outcome.ErrDuplicate) {
			errs[i] = nil // A random ID repeats only if an unanswered batch did store the message.
		}
	}
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil }) {
		return errs
	}
	return nil
}

// fitsAtomicBatch reports whether m may be part of an atomic batch. Messages with a caller's ID may not, because one
// duplicate rejects the whole batch. Nor may large ones, because the server buffers a batch in memory.
func fitsAtomicBatch(m Message) bool { return m.ID == "" && len(m.Data) <= 8<<10 }

// storePipelined publishes the messages at the indexes in part without waiting in between, and then collects the acks.
// Messages without an ack, for example after a lost connection, are published again.
func (s *Store) storePipelined(ctx context.Context, ms []*nats.Msg, part []int, errs []error) {
	if ctx.Err() != nil {
		for _, i := range part {
			errs[i] = cmp.Or(errs[i], outcome.NotDelivered(outcome.Ended(ctx)))
		}
		return
	}
	answers := make([]jetstream.PubAckFuture, len(part))
	for n, i := range part {
		if answers[n], errs[i] = s.JS.PublishMsgAsync(ms[i]); errs[i] != nil {
			answers[n] = nil
		}
	}
	waiting, stop := s.resender.Watch(ctx, ms[part[0]].Subject)
	defer stop()
	var retries sync.WaitGroup
	var busy []int // These are retried sequentially, or the overloaded stream would reject them again.
	for n, i := range part {
		if answers[n] != nil {
			errs[i] = awaitAck(waiting, answers[n])
			if errs[i] == nil || errors.Is(errs[i], outcome.ErrDuplicate) {
				continue
			}
			if errors.Is(errs[i], ctx.Err()) {
				errs[i] = outcome.Unknown(outcome.Ended(ctx))
				continue
			}
		}
		if natsio.Code(errs[i]) == natsio.CodeBusy {
			busy = append(busy, i)
			continue
		}
		retries.Go(func() { errs[i] = s.putAfterFailure(ctx, ms[i], errs[i]) })
	}
	for _, i := range busy {
		errs[i] = s.putAfterFailure(ctx, ms[i], nil)
	}
	retries.Wait()
}

// awaitAck returns the result of an asynchronous publish. A result that has already arrived counts even if ctx is done.
func awaitAck(ctx context.Context, answer jetstream.PubAckFuture) error {
	var ack *jetstream.PubAck
	select {
	case ack = <-answer.Ok():
	case err := <-answer.Err():
		return err
	case <-ctx.Done():
		select {
		case ack = <-answer.Ok():
		case err := <-answer.Err():
			return err
		default:
			return ctx.Err()
		}
	}
	if ack.Duplicate {
		return outcome.ErrDuplicate
	}
	return nil
}

// storeInOrder stores messages with the same key or topic in order. After one fails, the remaining ones are not sent.
func (s *Store) storeInOrder(ctx context.Context, ms []*nats.Msg, all []int, errs []error, atomic bool) {
	var failed error
	oneByOne := func(part []int, lost error) bool {
		for _, i := range part {
			switch {
			case failed != nil && natsio.MayBeStored(lost):
				errs[i] = lost
			case failed != nil:
				errs[i] = outcome.NotDelivered(errors.New("an earlier message with the same key or topic failed"))
			case errs[i] == nil:
				errs[i] = s.putAfterFailure(ctx, ms[i], lost)
			}
			if !errors.Is(errs[i], outcome.ErrDuplicate) {
				failed = errs[i]
			}
		}
		return failed == nil
	}
	if atomic {
		s.orderedBatches.Store(ctx, s.JS, ms, all, oneByOne)
	} else {
		oneByOne(all, nil)
	}
}

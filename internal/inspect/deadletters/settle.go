package deadletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/shutdown"
	"github.com/catga/catga-go/routing/stats"
)

// To settle a dead letter is to replay or to drop it. The letters of a batch share their round trips, and a batch is
// finished before the next one begins.

const (
	// maxBatch is small enough for a batch to finish within the grace period of an interruption.
	maxBatch = 128
	// maxRequests limits how long the other requests of the connection wait behind those of a batch.
	maxRequests = 32
	// maxReadBytes keeps the replies to concurrent reads below the 64 MiB that a server buffers for a client.
	maxReadBytes = 32 << 20
)

// Action is the operation on the dead letters in [Letters.Settle].
type Action int

// The actions.
const (
	Replay Action = iota
	Drop
)

// Settlement describes a call of [Letters.Settle].
type Settlement struct {
	Action    Action
	PerSecond float64          // the highest rate, or 0 for no limit
	OnSettled func(seq uint64) // may be nil; runs on the caller's goroutine
}

// Replay resends the message of a dead letter and then removes the letter. If it does not exist, the error wraps
// outcome.ErrNoDeadLetter.
func (d *Letters) Replay(ctx context.Context, seq uint64) error {
	return d.replayBatch(ctx, []uint64{seq})[0]
}

// Drop removes a dead letter. If it does not exist, the error wraps outcome.ErrNoDeadLetter.
func (d *Letters) Drop(ctx context.Context, seq uint64) error {
	return d.dropBatch(ctx, []uint64{seq})[0]
}

// ReplayAll replays the dead letters that match f and returns their number. Letters that fail again in the meantime are
// not replayed a second time.
func (d *Letters) ReplayAll(ctx context.Context, f Filter) (int, error) {
	return d.settleMatches(ctx, f, Settlement{Action: Replay, PerSecond: f.PerSecond})
}

// DropAll drops the dead letters that match f and returns their number.
func (d *Letters) DropAll(ctx context.Context, f Filter) (int, error) {
	return d.settleMatches(ctx, f, Settlement{Action: Drop})
}

func (d *Letters) settleMatches(ctx context.Context, f Filter, s Settlement) (int, error) {
	if f.Limit < 0 { // Find would take it for no limit
		return 0, outcome.Invalid(fmt.Errorf("DeadFilter.Limit is %d: it must be positive, or 0 for no limit", f.Limit))
	}
	return d.settleInBatches(ctx, s, func(yield func(uint64, error) bool) {
		for m, err := range d.findMessages(ctx, f) {
			if !yield(m.Seq, err) {
				return
			}
		}
	})
}

// Settle replays or drops the dead letters with the given distinct sequences, and returns their number. It ignores those
// that are gone. It passes over those with a [MustStay] error, and returns the first such error at the end.
func (d *Letters) Settle(ctx context.Context, seqs []uint64, s Settlement) (int, error) {
	return d.settleInBatches(ctx, s, func(yield func(uint64, error) bool) {
		for _, seq := range seqs {
			if !yield(seq, nil) {
				return
			}
		}
	})
}

func (d *Letters) settleInBatches(ctx context.Context, s Settlement, seqs iter.Seq2[uint64, error]) (done int, _ error) {
	settleBatch := d.replayBatch
	if s.Action == Drop {
		settleBatch = d.dropBatch
	}

	var batch []uint64
	var refusal error
	flush := func() (failure error) {
		for i, err := range settleBatch(ctx, batch) {
			switch {
			case err == nil:
				done++
				if s.OnSettled != nil {
					s.OnSettled(batch[i])
				}
			case mustStay(err):
				refusal = cmp.Or(refusal, err)
			case !errors.Is(err, outcome.ErrNoDeadLetter): // Otherwise another caller was faster.
				failure = cmp.Or(failure, err)
			}
		}
		batch = batch[:0]
		return failure
	}

	begin := time.Now()
	for seq, err := range seqs {
		if err != nil {
			return done, err
		}
		isFull := len(batch) == d.countConcurrentReads()*maxBatch/maxRequests
		if isFull || s.delayOf(done+len(batch)) > time.Since(begin) {
			if err := flush(); err != nil {
				return done, err
			}
			if !natsio.Sleep(ctx, s.delayOf(done)-time.Since(begin)) {
				return done, outcome.Ended(ctx)
			}
		}
		batch = append(batch, seq)
	}
	err := flush()
	return done, cmp.Or(err, refusal)
}

// delayOf returns how long after the first dead letter the rate allows the one that has n predecessors.
func (s Settlement) delayOf(n int) time.Duration {
	if !(s.PerSecond > 0) {
		return 0
	}
	seconds := min(float64(n)/s.PerSecond, 1e9) // The bound keeps the Duration from overflowing.
	return time.Duration(seconds * float64(time.Second))
}

// countConcurrentReads returns how many dead letters can be read at a time, given that each may have the largest size.
func (d *Letters) countConcurrentReads() int {
	return min(max(int(maxReadBytes/max(d.NC.MaxPayload(), 1)), 1), maxRequests)
}

// readBatch reads dead letters from the leader, because another caller may have settled them since they were selected. It
// returns those that exist and the position of each in seqs, or none if a read has failed.
func (d *Letters) readBatch(ctx context.Context, seqs []uint64) (letters []stats.DeadLetter, positions []int, errs []error) {
	all := make([]stats.DeadLetter, len(seqs))
	errs = make([]error, len(seqs))
	failure := flight.ForEach(d.countConcurrentReads(), len(seqs), func(i int) error {
		all[i], errs[i] = d.Get(ctx, seqs[i])
		return outcome.Ignore(errs[i], outcome.ErrNoDeadLetter)
	})
	if failure != nil {
		return nil, nil, slices.Repeat([]error{failure}, len(seqs))
	}

	for i, l := range all {
		if errs[i] == nil {
			letters = append(letters, l)
			positions = append(positions, i)
		}
	}
	return letters, positions, errs
}

func (d *Letters) replayBatch(ctx context.Context, seqs []uint64) []error {
	letters, positions, errs := d.readBatch(ctx, seqs)
	for i, err := range errs {
		if err != nil {
			errs[i] = outcome.NotDelivered(err)
		}
	}

	// A dead letter that stays after its copy was stored would run twice if the operator repeats an interrupted replay.
	sending, removing, cancel := shutdown.ExtendRelay(ctx, context.Canceled)
	defer cancel()
	sent := d.Resend(sending, letters)
	applyToBatch(positions, errs, func(i int) error {
		if err := outcome.Ignore(sent[i], outcome.ErrDuplicate); err != nil {
			return err
		}
		return outcome.Ignore(d.remove(removing, letters[i].Seq), outcome.ErrNoDeadLetter)
	})
	return errs
}

func (d *Letters) dropBatch(ctx context.Context, seqs []uint64) []error {
	letters, positions, errs := d.readBatch(ctx, seqs)
	refusals := d.CheckDrops(ctx, letters)
	applyToBatch(positions, errs, func(i int) error {
		if refusals[i] != nil {
			return fmt.Errorf("drop dead letter %d: %w", letters[i].Seq, refusals[i])
		}
		return d.remove(ctx, letters[i].Seq)
	})
	return errs
}

// applyToBatch calls do concurrently for the letters that readBatch has returned, and stores the results in errs.
func applyToBatch(positions []int, errs []error, do func(i int) error) {
	_ = flight.ForEach(maxRequests, len(positions), func(i int) error {
		errs[positions[i]] = do(i)
		return nil // One failure must not keep the other letters from being removed.
	})
}

func (d *Letters) remove(ctx context.Context, seq uint64) error {
	certainly, possibly, err := write.DeleteWithRetries(ctx, d.NC, d.Stream, seq)
	removed := certainly || possibly
	if err == nil && removed {
		d.Forget(seq)
	}
	if err == nil && !removed {
		err = outcome.ErrNoDeadLetter
	}
	if err != nil {
		return fmt.Errorf("drop dead letter %d: %w", seq, err)
	}
	return nil
}

// MustStay marks the reason why one dead letter is neither replayed nor dropped, so that it does not hold up the others.
func MustStay(reason error) error { return &stayError{reason} }

func mustStay(err error) bool {
	_, ok := errors.AsType[*stayError](err)
	return ok
}

type stayError struct{ error }

func (e *stayError) Unwrap() error { return e.error }

package state

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
)

const (
	// maxBackoff caps the backoff after a conflict. It is long enough for hundreds of processes to update one key
	// concurrently without timing out.
	maxBackoff = 500 * time.Millisecond
	// priorityAge is the age from which a call backs off less than younger ones.
	priorityAge = 500 * time.Millisecond
	// reservedAttempts is how many more attempts must fit into the time that a call has left.
	reservedAttempts = 4
)

var errConflict = errors.New("too many concurrent changes of this key")

// retryConflicts calls attempt, which reads subjects and writes them conditionally, until it returns anything but errConflict.
// All callers list the subjects in the same order, so none waits in a cycle.
func (b *bucket) retryConflicts(ctx context.Context, subjects []string, attempt func(context.Context) error) error {
	called := time.Now()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()

	for _, subject := range subjects {
		leave, err := b.awaitTurn(ctx, subject)
		defer leave()
		if err != nil {
			return err
		}
	}

	for conflicts := 1; ; conflicts++ {
		start := time.Now()
		err := attempt(ctx)
		if !errors.Is(err, errConflict) {
			return err
		}

		limit := limitBackoff(conflicts, time.Since(start), time.Since(called), time.Until(deadline))
		if !natsio.Sleep(ctx, rand.N(limit)) {
			return err
		}
	}
}

// limitBackoff returns the longest backoff of a call of some age, whose last attempt has taken the given time.
//
// Attempts collide if they overlap, so the backoff is a multiple of their duration, which also grows with the number of
// rivals. If it kept doubling, the calls that have waited longest would try least often, and starve.
func limitBackoff(conflicts int, attempt, age, remaining time.Duration) time.Duration {
	var factor time.Duration
	switch {
	case conflicts == 1: // Most conflicts are accidents.
		factor = 2
	case age < priorityAge:
		factor = 16
	default:
		factor = 4
	}

	limit := min(factor*attempt, remaining/reservedAttempts, maxBackoff)
	return max(limit, time.Millisecond)
}

// awaitTurn queues the callers in one process per subject, because they would otherwise keep invalidating each other's
// reads. The caller must call leave, even after an error.
func (b *bucket) awaitTurn(ctx context.Context, subject string) (leave func(), err error) {
	ended := make(chan struct{})
	before, busy := b.queues.Swap(subject, ended)
	leave = func() {
		b.queues.CompareAndDelete(subject, ended)
		close(ended)
	}
	if busy {
		select {
		case <-before.(chan struct{}):
		case <-ctx.Done(): // The next caller starts early, which costs it a conflict at worst.
			return leave, fmt.Errorf("timed out behind earlier changes of this key: %w", outcome.Ended(ctx))
		}
	}
	return leave, nil
}

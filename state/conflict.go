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

// maxBackoff caps the exponential backoff after a conflict. It is long enough for hundreds of processes to update one key
// concurrently without timing out.
const maxBackoff = 500 * time.Millisecond

var errConflict = errors.New("too many concurrent changes of this key")

// retryConflicts calls attempt, which reads subjects and writes them conditionally, until it returns anything but errConflict.
// All callers list the subjects in the same order, so none waits in a cycle.
func (b *bucket) retryConflicts(ctx context.Context, subjects []string, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for _, subject := range subjects {
		leave, err := b.awaitTurn(ctx, subject)
		defer leave()
		if err != nil {
			return err
		}
	}

	conflicts := natsio.Retries{First: time.Millisecond, Max: maxBackoff}
	for {
		err := attempt(ctx)
		if !errors.Is(err, errConflict) || !natsio.Sleep(ctx, rand.N(conflicts.Next(ctx))) {
			return err
		}
	}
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

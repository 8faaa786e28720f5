package jobspace

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// ballastPatience is how long new jobs wait for a check of the ballast. It is stored in the bucket of locks, whose
// election must not hold them up.
const ballastPatience = 100 * time.Millisecond

// ballastCheck is one attempt to restore the ballast. It can outlast the callers that share it, by at most
// natsio.RequestTimeout, and ends when the connection closes.
type ballastCheck struct {
	began       time.Time
	isEssential bool // Storage was short just before, so no job is admitted without the result.

	done  chan struct{} // closed when the fields below are set
	ended time.Time
	err   error
}

func (c *ballastCheck) hasEnded() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// restoreBallast returns an error if the account or the server has no space beyond what accepted work may need.
func (s *Space) restoreBallast(ctx context.Context) error {
	check := s.shareBallastCheck(ctx)
	if check.hasEnded() {
		return check.err
	}
	var overdue <-chan time.Time
	if !check.isEssential {
		patience := ballastPatience - time.Since(check.began)
		if deadline, ok := ctx.Deadline(); ok {
			patience = min(patience, time.Until(deadline)/4)
		}
		overdue = time.After(patience)
	}
	select {
	case <-check.done:
		return check.err
	case <-overdue:
		return nil
	case <-ctx.Done():
		return outcome.Ended(ctx)
	}
}

// shareBallastCheck returns the check that is running or has just succeeded, or else starts one.
func (s *Space) shareBallastCheck(ctx context.Context) *ballastCheck {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.ballastCheck
	isShort := s.ballastReleased
	if last != nil && !isShort {
		if !last.hasEnded() || last.err == nil && time.Since(last.ended) <= measurementLifetime {
			return last
		}
		isShort = last.err != nil
	}
	check := &ballastCheck{began: time.Now(), isEssential: isShort, done: make(chan struct{})}
	s.ballastCheck = check
	s.ballastReleased = false
	go func() {
		defer close(check.done)
		check.err = s.ballast.Restore(context.WithoutCancel(ctx))
		check.ended = time.Now()
	}()
	return check
}

// releaseBallast reports whether a refused write is worth another attempt.
func (s *Space) releaseBallast(ctx context.Context) bool {
	released, _ := s.releases.Do(ctx, struct{}{}, func() (bool, error) {
		defer s.update(func() { s.ballastReleased = true })
		return s.ballast.Release(ctx), ctx.Err()
	})
	return released
}

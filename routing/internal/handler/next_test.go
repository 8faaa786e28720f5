package handler

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
)

func TestNext(t *testing.T) {
	k := New(Kind{Retries: 3, MinBackoff: time.Second, MaxBackoff: 3 * time.Second})
	err := errors.New("no")
	const open, closed = false, true
	for _, c := range []struct {
		err      error
		failures int
		closed   bool
		step     Step
		pause    time.Duration
	}{
		{nil, 0, open, Done, 0},
		{nil, 3, closed, Done, 0},
		{err, 0, open, Retry, time.Second},
		{err, 1, open, Retry, 2 * time.Second},
		{err, 2, open, Retry, 3 * time.Second},
		{err, 3, open, Dead, 0},
		{err, 0, closed, Release, 0},
		{err, 3, closed, Release, 0}, // it may have failed because the node ended it
		{fmt.Errorf("more: %w", backoff.Permanent(err)), 0, closed, Dead, 0},
		{RetryAfter(time.Hour, err), 0, open, Retry, time.Hour},
		{RetryAfter(time.Hour, err), 3, open, Dead, 0},
		{backoff.Permanent(err), 0, open, Dead, 0},
	} {
		if step, pause := k.NextStep(c.err, c.failures, c.closed); step != c.step || pause != c.pause {
			t.Errorf("%v after %d failures, closed %v: step %d, pause %v; want %d, %v", c.err, c.failures, c.closed, step, pause, c.step, c.pause)
		}
	}
	forever := New(Kind{Retries: math.MaxInt, MaxBackoff: math.MaxInt64})
	if step, pause := forever.NextStep(err, 1000, open); step != Retry || pause != math.MaxInt64 {
		t.Errorf("after 1000 of endless retries: step %d, pause %v", step, pause)
	}
	rare := New(Kind{Retries: 100, MinBackoff: 3 * time.Hour, MaxBackoff: 24 * time.Hour})
	if _, pause := rare.NextStep(err, 99, open); pause != 24*time.Hour {
		t.Errorf("the last of many pauses is %v", pause)
	}
}

package handler

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

// With one place, messages run in the order in which they have joined, also if a message needs no place, and if
// the goroutine of a later one is faster.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ran []int
		r := New(Kind{Concurrency: 1, Handle: func(_ context.Context, m *Message) (Answer, error) {
			ran = append(ran, m.Attempt)
			return Answer{}, nil
		}})
		var turns []*Turn
		for range 9 {
			turns = append(turns, r.JoinWaitLine(Mail))
		}
		for i, turn := range slices.Backward(turns) {
			synctest.Wait() // the later ones already wait
			if i == 4 {
				turn.Pass()
				continue
			}
			go func() {
				if err := turn.AcquireSlot(t.Context(), r, Mail); err != nil {
					t.Error(err)
				}
				r.Run(t.Context(), Mail, &Message{Attempt: i}, 0, func(Answer, error) { turn.Pass() })
			}()
		}
		synctest.Wait()
		if want := []int{0, 1, 2, 3, 5, 6, 7, 8}; !slices.Equal(ran, want) {
			t.Errorf("%v ran, want %v", ran, want)
		}
	})
}

// When the node leaves, nothing runs behind a message that is given back.
func TestNoTurnAfterTheEnd(t *testing.T) {
	r := New(Kind{Concurrency: 1})
	ctx, leave := context.WithCancel(t.Context())
	leave()
	for range 100 { // select takes any case
		if r.JoinWaitLine(Mail).AcquireSlot(ctx, r, Mail) == nil {
			t.Fatal("a message has a place although its node leaves")
		}
	}
}

package handler

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A handler may return, fail, panic or end its goroutine: its place is free again, and done is
// called once.
func TestRunEndsOnce(t *testing.T) {
	for name, c := range map[string]struct {
		handle Func
		want   string // of the error
	}{
		"returns": {func(context.Context, *Message) (Answer, error) { return Answer{Data: []byte("x")}, nil }, ""},
		"fails":   {func(context.Context, *Message) (Answer, error) { return Answer{}, errors.New("no") }, "no"},
		"panics":  {func(context.Context, *Message) (Answer, error) { panic("oh") }, "the handler panicked: oh"},
		"Goexit":  {func(context.Context, *Message) (Answer, error) { runtime.Goexit(); return Answer{}, nil }, "the handler called runtime.Goexit"},
	} {
		t.Run(name, func(t *testing.T) {
			r := New(Kind{Handle: c.handle, Concurrency: 1})
			for range 3 {
				if err := r.AcquireSlot(t.Context(), Mail); err != nil {
					t.Fatal(err)
				}
				ended := make(chan error, 2)
				go r.Run(t.Context(), Mail, &Message{}, 0, func(_ Answer, err error) { ended <- err })
				err := <-ended
				if err == nil && c.want != "" || err != nil && !strings.Contains(err.Error(), c.want) {
					t.Fatalf("the error is %v, want %q", err, c.want)
				}
			}
			if s := r.Stats(); s.Received != 3 || s.InFlight != 0 || s.Calls != 0 || (s.Failed == 3) != (c.want != "") || s.LastError != c.want {
				t.Fatalf("%+v", s)
			}
		})
	}
}

func TestLast(t *testing.T) {
	for _, c := range []struct {
		retries, attempt int
		source           Source
		want             bool
	}{
		{2, 1, Work, false},
		{2, 2, Mail, false},
		{2, 3, Work, true},
		{2, 3, Mail, true},
		{2, 3, Keyed, true},
		{2, 4, Work, true}, // another node allowed more
		{-1, 1, Work, true},
		{-1, 1, Call, false},
	} {
		var last bool
		r := New(Kind{Retries: c.retries, Handle: func(_ context.Context, m *Message) (Answer, error) {
			last = m.Last
			return Answer{}, nil
		}})
		if !r.TryAcquireSlot(c.source) {
			t.Fatal("there is no place")
		}
		r.Run(t.Context(), c.source, &Message{Attempt: c.attempt}, 0, func(Answer, error) {})
		if last != c.want {
			t.Errorf("attempt %d with %d retries, source %d: last is %v", c.attempt, c.retries, c.source, last)
		}
	}
}

func TestPauseHoldsBackWhatHasNotBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Kind{Handle: func(context.Context, *Message) (Answer, error) { return Answer{}, nil }})
		r.Pause()
		r.Pause()
		if r.TryAcquireSlot(Call) {
			t.Error("a call has a place although its kind is paused")
		}
		entered := make(chan error)
		go func() { entered <- r.AcquireSlot(t.Context(), Mail) }()
		synctest.Wait()
		select {
		case err := <-entered:
			t.Fatal("a message has a place although its kind is paused:", err)
		default:
		}
		r.Resume()
		if err := <-entered; err != nil {
			t.Fatal(err)
		}
		if r.Resume(); !r.TryAcquireSlot(Call) {
			t.Error("there is no place after Resume")
		}
	})
}

func TestTheShorterTimeLimitCounts(t *testing.T) {
	for _, c := range []struct{ own, sender, want time.Duration }{
		{0, 0, 5 * time.Minute},
		{0, time.Second, time.Second},
		{time.Second, time.Minute, time.Second},
		{-1, time.Minute, time.Minute},
		{-1, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got time.Duration
			r := New(Kind{Timeout: c.own, Handle: func(ctx context.Context, _ *Message) (Answer, error) {
				if end, ok := ctx.Deadline(); ok {
					got = time.Until(end)
				}
				return Answer{}, nil
			}})
			r.TryAcquireSlot(Call)
			r.Run(t.Context(), Call, &Message{}, c.sender, func(Answer, error) {})
			if got != c.want {
				t.Errorf("own %v, sender %v: the handler has %v, want %v", c.own, c.sender, got, c.want)
			}
		})
	}
}

package natsio

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepliesExtendIdleTimeouts(t *testing.T) {
	for replies, want := range map[int]time.Duration{0: RequestTimeout, 7: 7*time.Second + RequestTimeout, 100: defaultRetryTimeout} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			outer, cancel := WithIdleTimeout(t.Context())
			defer cancel()
			inner, cancel := WithIdleTimeout(outer)
			defer cancel()
			derived, cancel := context.WithCancel(inner)
			defer cancel()
			for i := 0; i < replies && Sleep(derived, time.Second); i++ {
				RecordReply(derived)
			}
			for _, ctx := range []context.Context{derived, inner, outer} {
				<-ctx.Done()
				if took := time.Since(begin); took != want {
					t.Errorf("with %d replies, it expires after %v, want %v", replies, took, want)
				}
				if !errors.Is(ctx.Err(), context.DeadlineExceeded) || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
					t.Errorf("the error is %v, with the cause %v", ctx.Err(), context.Cause(ctx))
				}
			}
		})
	}
}

func TestIdleTimeoutFollowsItsParent(t *testing.T) {
	parent, cancelParent := context.WithCancelCause(t.Context())
	ctx, cancel := withIdleTimeout(parent, time.Hour)
	defer cancel()
	cancelParent(ErrDenied)
	if !errors.Is(ctx.Err(), context.Canceled) || !errors.Is(context.Cause(ctx), ErrDenied) {
		t.Errorf("the error is %v, with the cause %v", ctx.Err(), context.Cause(ctx))
	}
}

package handler

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A timeout ends like a context of package context, whether anybody waits for it or not.
func TestTimeoutEnds(t *testing.T) {
	errParent := errors.New("the parent has ended")
	for name, c := range map[string]struct {
		end        func(parent context.CancelCauseFunc, t *lazyDeadlineContext)
		err, cause error
	}{
		"not yet": {func(context.CancelCauseFunc, *lazyDeadlineContext) {}, nil, nil},
		"in time": {func(context.CancelCauseFunc, *lazyDeadlineContext) {
			time.Sleep(time.Second) // The deadline must pass.
		}, context.DeadlineExceeded, context.DeadlineExceeded},
		"by parent":  {func(parent context.CancelCauseFunc, _ *lazyDeadlineContext) { parent(errParent) }, context.Canceled, errParent},
		"by handler": {func(_ context.CancelCauseFunc, t *lazyDeadlineContext) { t.stop() }, context.Canceled, context.Canceled},
	} {
		for _, waiting := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				parent, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				ctx := &lazyDeadlineContext{parent: parent, deadline: time.Now().Add(time.Second)}
				defer ctx.stop()
				child := context.Context(ctx)
				if waiting {
					var end context.CancelFunc
					child, end = context.WithCancel(ctx)
					defer end()
				}
				c.end(cancel, ctx)
				synctest.Wait()
				if err, cause := child.Err(), context.Cause(child); !errors.Is(err, c.err) || !errors.Is(cause, c.cause) {
					t.Errorf("%s, waiting %v: the error is %v, the cause %v; want %v, %v", name, waiting, err, cause, c.err, c.cause)
				}
				select {
				case <-ctx.Done():
					if c.err == nil {
						t.Errorf("%s, waiting %v: the context has ended", name, waiting)
					}
				default:
					if c.err != nil {
						t.Errorf("%s, waiting %v: the context has not ended", name, waiting)
					}
				}
			})
		}
	}
}

func TestPausesMoveTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		ctx := &lazyDeadlineContext{parent: t.Context(), deadline: begin.Add(time.Second)}
		defer ctx.stop()
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		first := ctx.pause()
		time.AfterFunc(time.Minute, ctx.pause())
		first()
		first()
		<-child.Done()
		deadline, _ := child.Deadline()
		if took := time.Since(begin); took != 61*time.Second || !deadline.Equal(time.Now()) || !errors.Is(child.Err(), context.DeadlineExceeded) {
			t.Errorf("the context has ended after %v with %v, and its deadline is %v", took, child.Err(), deadline)
		}
		late := &lazyDeadlineContext{parent: t.Context(), deadline: begin}
		defer late.pause()()
		if late.Err() == nil {
			t.Error("a pause has revived an expired context")
		}
	})
}

package lazy

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// This also fails if package context changes how it finds a cause.
func TestLazyContextsEndLikeEagerOnes(t *testing.T) {
	own, ofParent, expiry := errors.New("own"), errors.New("parent"), errors.New("expiry")
	type cancel = context.CancelCauseFunc
	for name, c := range map[string]struct {
		hasTimeout bool
		end        func(self, parent cancel)
		err, cause error
	}{
		"canceled":                {false, func(self, _ cancel) { self(own) }, context.Canceled, own},
		"by the parent first":     {false, func(self, parent cancel) { parent(ofParent); self(own) }, context.Canceled, ofParent},
		"released first":          {false, func(self, parent cancel) { self(nil); parent(ofParent) }, context.Canceled, context.Canceled},
		"timed, by the parent":    {true, func(_, parent cancel) { parent(ofParent) }, context.Canceled, ofParent},
		"timed, released in time": {true, func(self, _ cancel) { self(nil) }, context.Canceled, context.Canceled},
		"expired":                 {true, func(_, _ cancel) {}, context.DeadlineExceeded, expiry},
	} {
		for _, isWatched := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				parent, cancelParent := context.WithCancelCause(t.Context())
				defer cancelParent(nil)
				ctx, cancel := WithCancel(parent)
				if c.hasTimeout {
					ctx, cancel = WithTimeout(parent, time.Second, expiry)
				}
				if isWatched {
					child, release := context.WithCancel(ctx)
					defer release()
					ctx = child
				}
				c.end(cancel, cancelParent)
				time.Sleep(2 * time.Second) // The timeout passes.
				if !errors.Is(ctx.Err(), c.err) || !errors.Is(context.Cause(ctx), c.cause) {
					t.Errorf("%s (watched: %v): the error is %v, and the cause %v", name, isWatched, ctx.Err(), context.Cause(ctx))
				}
			})
		}
	}
}

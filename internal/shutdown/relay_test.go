package shutdown

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestExtendRelay(t *testing.T) {
	leaving := errors.New("leaving")
	for name, c := range map[string]struct {
		cause, graceful       error
		wantCopy, wantConfirm time.Duration
	}{
		"graceful stop":    {leaving, leaving, copyGrace, confirmGrace},
		"any cancellation": {leaving, context.Canceled, copyGrace, confirmGrace},
		"lost term":        {errors.New("lost"), leaving, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			copying, confirming, cancel := ExtendRelay(ctx, c.graceful)
			defer cancel()

			stopped := time.Now()
			stop(c.cause)
			<-copying.Done()
			gotCopy := time.Since(stopped)
			<-confirming.Done()
			if gotConfirm := time.Since(stopped); gotCopy != c.wantCopy || gotConfirm != c.wantConfirm {
				t.Errorf("%s: the steps got %v and %v, want %v and %v", name, gotCopy, gotConfirm, c.wantCopy, c.wantConfirm)
			}

			if late, _, _ := ExtendRelay(ctx, c.graceful); late.Err() == nil {
				t.Errorf("%s: a copy can begin after the stop", name)
			}
		})
	}
}

func TestExtendRelayKeepsTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		_, confirming, cancel := ExtendRelay(ctx, context.Canceled)
		defer cancel()

		<-confirming.Done()
		if err := confirming.Err(); time.Since(began) != time.Minute || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v after %v, want an exceeded deadline after 1m", err, time.Since(began))
		}
	})
}

func TestRunRelayPassesOnAPanic(t *testing.T) {
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "bad entry") || !strings.Contains(got, "relay_test.go") {
			t.Errorf("recovered %q, want the value and its stack", got)
		}
	}()
	_, _ = RunRelay(nil, func() error { panic("bad entry") })
}

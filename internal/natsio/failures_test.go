package natsio

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyLastingFailuresAreWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failures Failures
		for i, run := range []struct {
			err  error
			want slog.Level
		}{
			{context.DeadlineExceeded, slog.LevelInfo},
			{context.DeadlineExceeded, slog.LevelInfo},
			{context.DeadlineExceeded, slog.LevelWarn},
			{nil, slog.LevelDebug},
			{context.DeadlineExceeded, slog.LevelInfo},
			{ErrDenied, slog.LevelWarn},
		} {
			if got := failures.Record(run.err); got != run.want {
				t.Errorf("run %d, %v: got %v, want %v", i, run.err, got, run.want)
			}
			time.Sleep(10 * time.Second) // This is the interval of the task.
		}
	})
}

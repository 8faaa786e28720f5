package failure

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The advice for a full disk differs from that for a missing permission.
func TestFullDiskAdvice(t *testing.T) {
	for err, want := range map[error]string{
		&os.PathError{Op: "write", Path: "d/x", Err: syscall.ENOSPC}: "free space on its disk",
		&os.PathError{Op: "open", Path: "d/x", Err: syscall.EACCES}:  "give this user write access",
		&os.PathError{Op: "open", Path: "d/x", Err: syscall.ENOTDIR}: "move the file away",
		&os.PathError{Op: "open", Path: "d/x", Err: syscall.EROFS}:   "mount it with write access",
	} {
		if got := UnusableDir("d", err); !errors.Is(got, ErrDirUnusable) || !strings.Contains(got.Error(), want) {
			t.Errorf("%v: %v", err, got)
		}
	}
}

func TestWaiterRepeatsAReasonRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := NewWaiter(slog.New(slog.NewTextHandler(&log, nil)), "waiting")
		wait := func(d time.Duration, reason string) (err error) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			for err == nil {
				err = w.Pause(ctx, time.Second, func() string { return reason })
			}
			return err
		}
		_ = wait(reportInterval/2, "brief")
		_ = wait(RepeatInterval+time.Minute, "first")
		err := wait(time.Minute, "second")
		for reason, want := range map[string]int{"brief": 0, "first": 2, "second": 1} {
			if got := strings.Count(log.String(), "why="+reason); got != want {
				t.Errorf("%s was logged %d times, want %d", reason, got, want)
			}
		}
		if !errors.Is(err, ErrNotReady) || !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), ": second") {
			t.Errorf("got %v", err)
		}
	})
}

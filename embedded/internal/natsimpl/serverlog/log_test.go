package serverlog

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestLogKeepsWhatDiffers(t *testing.T) {
	var text strings.Builder
	log := slog.New(slog.NewTextHandler(&text, nil))
	l := New(log, log, nil)
	const format = "Error trying to connect to route (attempt %v): %v"
	for _, host := range []string{"b", "b", "c", "b"} {
		l.Errorf(format, 1, errors.New(host))
	}
	if n := strings.Count(text.String(), routeAttemptText); n != 2 {
		t.Errorf("%d lines about connections, want 2", n)
	}
	for range 2 {
		l.Errorf("disk failed")
	}
	if n := strings.Count(text.String(), "disk failed"); n != 2 {
		t.Errorf("%d lines about the disk, want 2", n)
	}
}

func TestRouteErrorIsNoNewError(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	l := New(log, log, nil)

	l.Errorf("Error trying to connect to route (attempt %v): %v", 1, "connection refused")
	l.Errorf("127.0.0.1:6222 - rid:7 - authentication error")
	if l.HasNewError.Load() {
		t.Error("an error of a route calls for a health check")
	}

	l.Errorf("Critical write error: %v", "no space left on device")
	if !l.HasNewError.Load() {
		t.Error("a failed write calls for no health check")
	}
}

func TestLevelsOfServerMessages(t *testing.T) {
	for text, want := range map[string]slog.Level{
		"Metalayer blocking snapshot starting":                               NoticeLevel,
		"Peer selection: discard a@c (Max Bytes: 9) exceeds available":       NoticeLevel,
		"Failed to install snapshot for '$G > S' [S-R3F-x]: store is closed": NoticeLevel,
		"Failed to install snapshot for '$G > S' [S-R3F-x]: no space left":   slog.LevelError,
		"Error trying to connect to route (attempt 1): connection refused":   slog.LevelInfo,
		"Error trying to connect to route (attempt 600): connection refused": slog.LevelError,
		"JetStream cluster stream '$G > S' has NO quorum, stalled":           slog.LevelError,
	} {
		if got := chooseLevel(text, slog.LevelError); got != want {
			t.Errorf("%q has level %v, want %v", text, got, want)
		}
	}
}

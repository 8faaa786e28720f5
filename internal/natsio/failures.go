package natsio

import (
	"log/slog"
	"sync"
	"time"
)

// electionTime is longer than an election, which is part of every restart of a NATS server.
const electionTime = 15 * time.Second

// Failures chooses the log level for the failures of a background task that repeats by itself. The zero value is ready
// to use, and it is safe for concurrent use.
type Failures struct {
	mu    sync.Mutex
	since time.Time // the first failure since the last success
}

// Record notes the result of a run, and returns the level for its error. That is a warning if repeating the task cannot
// help, or has not helped for longer than an election takes.
func (f *Failures) Record(err error) slog.Level {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.since = time.Time{}
		return slog.LevelDebug
	}
	if f.since.IsZero() {
		f.since = time.Now()
	}
	if IsPermanent(err) || time.Since(f.since) > electionTime {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

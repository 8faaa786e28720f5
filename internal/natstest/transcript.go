package natstest

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Transcript collects log output, or the lines in which a test and its handlers report what they observe.
// It is safe for concurrent use.
type Transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends p to the transcript.
func (tr *Transcript) Write(p []byte) (int, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.text.Write(p)
}

// Println appends a line, formatted as by fmt.Println.
func (tr *Transcript) Println(values ...any) { fmt.Fprintln(tr, values...) }

// WarnLogger returns a logger that appends warnings and errors to the transcript.
func (tr *Transcript) WarnLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(tr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// String returns everything that has been written so far.
func (tr *Transcript) String() string {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.text.String()
}

// Count returns how often text occurs in the transcript.
func (tr *Transcript) Count(text string) int { return strings.Count(tr.String(), text) }

// Await waits until the transcript contains text, as [Eventually] does.
func (tr *Transcript) Await(t testing.TB, text string) {
	t.Helper()
	Eventually(t, "the log contains: "+text, func() bool { return tr.Count(text) > 0 })
}

// Want fails the test unless the transcript consists of the given lines.
func (tr *Transcript) Want(t testing.TB, want ...string) {
	t.Helper()
	if got := tr.lines(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// WantInAnyOrder is like Want, but ignores the order of the lines.
func (tr *Transcript) WantInAnyOrder(t testing.TB, want ...string) {
	t.Helper()
	got := tr.lines()
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("got %q, want %q in any order", got, want)
	}
}

func (tr *Transcript) lines() []string {
	return strings.Split(strings.TrimSpace(tr.String()), "\n")
}

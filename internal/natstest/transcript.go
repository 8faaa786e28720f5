package natstest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Transcript collects the lines in which a test and its handlers report what they observe. It is safe for concurrent use.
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
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return strings.Split(strings.TrimSpace(tr.text.String()), "\n")
}

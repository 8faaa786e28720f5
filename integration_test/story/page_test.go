//go:build long

package story

import (
	"io"
	"maps"
	"slices"
	"testing"
	"time"
)

func TestPageListsIncidents(t *testing.T) {
	j := newJournal(io.Discard)
	handle := func(node, operation string) {
		j.record(node, current, event{Operation: operation, ID: "1", Began: time.Now()})
	}
	handle("a", "queue")
	handle("a", "broadcast")
	handle("b", "queue")
	handle("b", "broadcast")
	for _, text := range []string{"leader started", "Run returned <nil>", "Run returned an error", "WARN new"} {
		j.record("a", current, event{Text: text})
	}

	entries, runs := j.read()
	got := slices.Sorted(maps.Keys(page{entries: entries, earlierRuns: runs[:2], runs: runs[2:]}.listIncidents()))
	if want := []string{"Run returned an error", "WARN new", "redelivery: queue"}; !slices.Equal(got, want) {
		t.Errorf("listIncidents() has the titles %q, want %q", got, want)
	}
}

//go:build long

package story

import (
	"io"
	"testing"
)

func TestUnexplainedDifferences(t *testing.T) {
	missed := event{Text: "hook OnMissedBroadcasts"}
	run := event{Operation: "queue", ID: "1", Text: succeeded}
	stall := event{Text: "stalled"}
	received := func(count int) event {
		return event{Operation: "queue", Text: "counter Stats.Received", Counter: count}
	}

	for _, tt := range []struct {
		name          string
		during        circumstances
		before, after []event
		want          int
	}{
		{"a fixed call", natsFails, []event{missed}, nil, 0},
		{"a fixed call that returns", natsFails, []event{missed}, []event{missed}, 1},
		{"a missing run", natsFails, []event{run}, nil, 1},
		{"a new warning during a stall", natsFails, nil, []event{stall, {Text: "WARN new"}}, 1},
		{"a redelivery in a graceful stop", copyStops, []event{run}, []event{run, run}, 1},
		{"a redelivery during a stall", copyStops, []event{run}, []event{run, stall, run}, 0},
		{"a counter that includes a redelivery", natsFails, []event{run, received(1)}, []event{run, run, received(2)}, 0},
		{"a counter beyond the redeliveries", natsFails, []event{run, received(1)}, []event{run, run, received(3)}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			record := func(author build, events []event) *journal {
				j := newJournal(io.Discard)
				j.beginStep("a step", tt.during)
				for _, e := range events {
					j.record(nodeID(0), author, e)
				}
				return j
			}

			fixes := []change{{only: previous, pattern: startsWith(missed.Text), reason: "fixed"}}
			var got []difference
			for _, d := range compareWeeks(record(previous, tt.before), record(current, tt.after), fixes) {
				if d.reason == "" {
					got = append(got, d)
				}
			}
			if len(got) != tt.want {
				t.Errorf("unexplained differences = %v, want %d", got, tt.want)
			}
		})
	}
}

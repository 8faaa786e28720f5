package jobs

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestStepPrecedesTheWaitThatBeginsInItsMillisecond(t *testing.T) {
	var j record
	j.Notes.Signals = map[string]jobrecord.SignalOutcome{"approval": {Since: 1000, At: 5000}}
	all := jobrecord.Checkpoints{Finished: []jobrecord.Checkpoint{{Type: jobrecord.TypeStep, Name: "lay out", At: 1000}}}

	var got []EventType
	for _, e := range buildTimeline(&j, all) {
		got = append(got, e.Type)
	}
	if want := []EventType{EventStep, EventWait, EventSignal}; !slices.Equal(got, want) {
		t.Errorf("buildTimeline() has the events %v, want %v", got, want)
	}
}

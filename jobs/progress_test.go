package jobs

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// An earlier run has stored the steps a and b. A number in a script is a progress.
func TestProgressNeverReturnsToAnEarlierStage(t *testing.T) {
	finished := []jobrecord.Checkpoint{{Type: jobrecord.TypeStep, Name: "a"}, {Type: jobrecord.TypeStep, Name: "b"}}
	for script, want := range map[string]string{
		"1":           "",
		"1 a 2 b":     "",
		"1 a 2 b 3":   "3",
		"1 a new":     "",
		"1 a 2 new":   "2",
		"new 1 write": "",
	} {
		var progress progressTracker
		progress.load(&record{Progress: []byte("2")}, finished)
		for event := range strings.FieldsSeq(script) {
			switch event {
			case "a", "b":
				progress.pass(jobrecord.TypeStep, event)
			case "new":
				progress.catchUp()
			case "write":
				progress.markStored(progress.pending())
			default:
				progress.set([]byte(event))
			}
		}

		got := ""
		if pending := progress.pending(); pending != nil {
			got = string(*pending)
		}
		if got != want {
			t.Errorf("after %q, pending() = %q, want %q", script, got, want)
		}
	}
}

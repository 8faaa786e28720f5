package jobs

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// maxValueBytes limits one value in a timeline, and maxValuesBytes all of them.
const maxValueBytes, maxValuesBytes = 4 << 10, 256 << 10

// addValues sets the values of the latest steps and signals. The names of the events must still be their keys.
func addValues(events []Event, j *record, steps map[string]json.RawMessage) {
	space := maxValuesBytes
	for i, e := range slices.Backward(events) {
		var value json.RawMessage
		switch {
		case space <= 0:
			return
		case e.Type == EventStep:
			value = j.FindValue(jobrecord.TypeStep, e.Name, steps)
		case e.Type == EventSignal:
			value = j.FindValue(jobrecord.TypeSignal, e.Name, steps)
		case e.Type == EventReceived:
			value = json.RawMessage(e.Value)
		}
		events[i].Value = shortenValue(value)
		space -= len(events[i].Value)
	}
}

func shortenValue(value []byte) string {
	if len(value) > maxValueBytes {
		return jobrecord.Truncate(string(value[:maxValueBytes]), maxValueBytes) + "…"
	}
	return string(value)
}

// findPushedValue returns the value that a wait of AwaitAny has taken from a queue, if it is still stored.
func findPushedValue(key string, steps map[string]json.RawMessage) string {
	var d decision
	_ = json.Unmarshal(steps[decisionPrefix+key], &d) // A final job has no decisions.
	return string(d.Value)
}

// listPendingUndos returns the names of the undos that the handler has reached, and that have not succeeded.
func listPendingUndos(steps map[string]json.RawMessage) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(steps)) {
		if name, ok := strings.CutPrefix(key, reachedPrefix); ok && steps[undonePrefix+name] == nil {
			names = append(names, name)
		}
	}
	return names[:min(len(names), maxEvents)]
}

// listShapes returns the shapes of the signals that a suspended job waits for.
func listShapes(j *record) map[string]string {
	switch w := j.Notes.Wait; {
	case w.Type == jobrecord.TypeAny:
		return j.Flow.Any.Shapes
	case w.Shape != "":
		return map[string]string{w.Name: w.Shape}
	}
	return nil
}

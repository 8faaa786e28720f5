package jobs

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestDeferredCheckpointsAreStoredOnce(t *testing.T) {
	for name, c := range map[string]struct {
		stepBytes []int
		children  []string
		want      []string // the steps and children of each write
	}{
		"nothing":                  {want: []string{"0+0"}},
		"one write":                {stepBytes: []int{1, 1}, children: []string{"a"}, want: []string{"2+1"}},
		"a child is started twice": {children: []string{"a", "b", "a"}, want: []string{"0+2"}},
		"steps precede children":   {stepBytes: []int{batchedBytes, 1, batchedBytes}, children: []string{"a"}, want: []string{"1+0", "2+0", "0+1"}},
	} {
		var set checkpointSet
		for i, size := range c.stepBytes {
			set.deferStep(fmt.Sprint(i), make(json.RawMessage, size))
		}
		for _, id := range c.children {
			set.addChild(id, time.Time{})
		}

		var got []string
		for {
			batch, more := set.nextBatch()
			got = append(got, fmt.Sprintf("%d+%d", len(batch.Steps), len(batch.Children)))
			set.markStored(batch)
			if !more {
				break
			}
		}

		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the writes are %v, want %v", name, got, c.want)
		}
		if set.hasDeferredSteps() || set.hasUnstoredChildren() || len(set.listResults()) != len(c.stepBytes) {
			t.Errorf("%s: %d results are stored, want %d and nothing deferred", name, len(set.listResults()), len(c.stepBytes))
		}
	}
}

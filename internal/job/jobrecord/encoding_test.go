package jobrecord

import (
	"encoding/json"
	"fmt"
	"testing"
)

// Every write of a workflow encodes all of its steps again.
func TestEncodeAllocatesOncePerStep(t *testing.T) {
	const steps = 32
	r := &Record{ID: "a", Kind: "k", State: Running}
	r.Steps = map[string]json.RawMessage{}
	for i := range steps {
		r.Steps[fmt.Sprint("step ", i)] = json.RawMessage("true")
	}

	got := testing.AllocsPerRun(100, func() {
		if _, err := Encode(r); err != nil {
			t.Fatal(err)
		}
	})
	if limit := 2.5 * steps; got > limit { // The race detector defeats the pools of encoding/json at random.
		t.Errorf("Encode of %d steps makes %v allocations, want at most %v", steps, got, limit)
	}
}

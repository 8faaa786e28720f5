package jobs

import (
	"context"
	"encoding/json"
	"testing"
)

func TestReplayMustReachEveryPendingUndo(t *testing.T) {
	stored := map[string]json.RawMessage{
		"charge": nil, sleepPrefix + "nap": nil,
		reachedPrefix + "a": nil, reachedPrefix + "b": nil, reachedPrefix + "c": nil, undonePrefix + "c": nil,
	}
	for name, c := range map[string]struct {
		reached     []string // after the step
		wantMissing string
		wantEnded   bool
	}{
		"all of them":       {reached: []string{"a", "b", "c"}, wantEnded: true},
		"only pending ones": {reached: []string{"a", "b"}},
		"too few":           {reached: []string{"a"}, wantMissing: "b"},
		"none":              {wantMissing: "a"},
	} {
		replay, endReplay := context.WithCancelCause(t.Context())
		var tracker undoTracker
		tracker.beginReplay(stored, endReplay)
		tracker.passStep()
		for _, key := range c.reached {
			tracker.add(undo{key: key})
			tracker.passStep()
		}

		undos, isComplete := tracker.finishReplay()
		if isComplete != (c.wantMissing == "") || tracker.current != c.wantMissing || isComplete && len(undos) != len(c.reached) {
			t.Errorf("%s: got %d undos (complete: %t) and misses %q, want it to miss %q", name, len(undos), isComplete, tracker.current, c.wantMissing)
		}
		if hasEnded := replay.Err() != nil; hasEnded != c.wantEnded {
			t.Errorf("%s: the replay has ended: %t, want %t", name, hasEnded, c.wantEnded)
		}
	}
}

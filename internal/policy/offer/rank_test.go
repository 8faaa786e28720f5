package offer

import "testing"

func TestWhatAMemberMayBeGiven(t *testing.T) {
	works := []Work{Call, Gather, Mail, Broadcast, Key, Task}
	// 5 is Preferred, 0 is Never, and the others are fallbacks.
	for name, tt := range map[string]struct {
		Condition
		want []Rank
	}{
		"ready":                {Condition{}, []Rank{5, 5, 5, 5, 5, 5}},
		"unready":              {Condition{IsUnready: true}, []Rank{3, 5, 5, 5, 3, 3}},
		"unready like others":  {Condition{IsUnready: true, KeepsTasks: true}, []Rank{3, 5, 5, 5, 3, 5}},
		"unresponsive":         {Condition{IsUnresponsive: true}, []Rank{1, 1, 1, 5, 1, 5}},
		"unready and silent":   {Condition{IsUnready: true, IsUnresponsive: true}, []Rank{1, 1, 1, 5, 1, 3}},
		"stopping":             {Condition{Stage: Stopping}, []Rank{4, 5, 5, 5, 0, 0}},
		"stopping and unready": {Condition{Stage: Stopping, IsUnready: true, KeepsTasks: true}, []Rank{3, 5, 5, 5, 0, 0}},
		"draining":             {Condition{Stage: Draining}, []Rank{2, 2, 2, 5, 0, 0}},
		"draining and silent":  {Condition{Stage: Draining, IsUnresponsive: true}, []Rank{1, 1, 1, 5, 0, 0}},
		"gone":                 {Condition{Stage: Gone}, []Rank{0, 0, 0, 0, 0, 0}},
	} {
		for i, w := range works {
			if got := tt.Rank(w); got != tt.want[i] {
				t.Errorf("%s: work %d has the rank %d, want %d", name, w, got, tt.want[i])
			}
		}
	}
}

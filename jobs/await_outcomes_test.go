package jobs

import (
	"encoding/json"
	"testing"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestOnlyARetryReopensAnOutcome(t *testing.T) {
	done, failed := jobOutcome{State: jobrecord.Done}, jobOutcome{State: jobrecord.Failed, Code: 500}
	rejected := jobOutcome{State: jobrecord.Failed, Code: 409}
	for name, c := range map[string]struct {
		stored    []jobOutcome // the first before the waiting job was retried, and the second afterwards
		isRetried bool
		want      bool
	}{
		"no outcome":                 {},
		"a failure":                  {stored: []jobOutcome{failed}, want: true},
		"a failure before a retry":   {stored: []jobOutcome{failed}, isRetried: true},
		"a failure since the retry":  {stored: []jobOutcome{failed, failed}, isRetried: true, want: true},
		"a success before a retry":   {stored: []jobOutcome{done}, isRetried: true, want: true},
		"a rejection before a retry": {stored: []jobOutcome{rejected}, isRetried: true, want: true},
	} {
		outcomes := outcomeTracker{loaded: &record{}, checkpoints: &checkpointSet{}}
		for _, o := range c.stored {
			key, data, err := outcomes.encode("child", o)
			if _, isTaken := outcomes.checkpoints.lookUp(key); isTaken || err != nil {
				t.Fatalf("%s: encode() = %q, %v, want an unused key", name, key, err)
			}
			outcomes.checkpoints.addResults(map[string]json.RawMessage{key: data})
			if c.isRetried {
				outcomes.reopened = 1
			}
		}

		if got := outcomes.isSettled("child"); got != c.want {
			t.Errorf("%s: isSettled() = %t, want %t", name, got, c.want)
		}
	}
}

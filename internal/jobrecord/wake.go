package jobrecord

import (
	"context"
	"encoding/json"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/timers"
	"github.com/catga/catga-go/internal/wire"
)

// wakeWaiters fires the timers of the jobs that wait for a job that has ended, given the steps of its record. It ignores
// failures, because the job has ended all the same and the waiting jobs also poll.
func (s *Store) wakeWaiters(ctx context.Context, encodedSteps json.RawMessage) {
	var steps map[string]json.RawMessage
	var notes struct {
		Waiters map[string]string `json:"waiters"`
	}
	if json.Unmarshal(encodedSteps, &steps) != nil || json.Unmarshal(steps[wire.JobNotesKey], &notes) != nil {
		return
	}
	for _, timer := range notes.Waiters {
		ctx, cancel := context.WithTimeout(ctx, streams.RequestTimeout)
		err := timers.Fire(ctx, s.NC, s.Cluster, timer)
		cancel()
		if err != nil {
			return // Each of the others would probably take as long to fail.
		}
	}
}

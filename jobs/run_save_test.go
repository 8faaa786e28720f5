package jobs

import (
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestConflictDecidesWhoOwnsTheJob(t *testing.T) {
	waiting := record{ID: "x", Kind: "k", State: jobrecord.Waiting, Revision: 1, Notes: jobrecord.Notes{Incarnation: "I"}}
	begin := jobrecord.Begin{
		ID: "x", Kind: "k", Incarnation: "I", Attempt: 1,
		Run: "own", NewIncarnation: "I", Loaded: waiting.Mark(),
	}

	for name, c := range map[string]struct {
		claimed bool
		change  func(current *record)
		want    error // of the next write
	}{
		"a signal before the first write": {change: func(*record) {}},
		"a lost reply":                    {change: func(j *record) { j.Run = "own" }},
		"a record that NATS has lost":     {claimed: true, change: func(j *record) { *j = record{} }},
		"a cancellation":                  {change: func(j *record) { j.State = jobrecord.Canceled }, want: ErrCanceled},
		"a faster run":                    {change: func(j *record) { j.Run = "other" }, want: jobrecord.ErrRunning},
		"a takeover":                      {claimed: true, change: func(j *record) { j.Run = "other" }, want: jobrecord.ErrRunning},
		"a deletion":                      {change: func(j *record) { *j = record{Tombstone: true} }, want: jobrecord.ErrLeftover},
		"a new job with the ID":           {claimed: true, change: func(j *record) { j.Notes.Incarnation = "J" }, want: jobrecord.ErrLeftover},
	} {
		now := time.Unix(1, 0)
		begun, _ := jobrecord.Apply(&waiting, begin, now)
		w := recordWriter{begin: &begin, job: begun, claimed: c.claimed}
		current := waiting
		c.change(&current)
		current.Revision = 2

		w.resolveConflict(current, now)

		got := w.lost
		if got == nil {
			_, got = jobrecord.Apply(w.job, jobrecord.Save{Run: "own"}, now)
		}
		if !errors.Is(got, c.want) || got == nil && w.job.Revision != 2 {
			t.Errorf("%s: the next write expects revision %d and gets %v, want 2 and %v", name, w.job.Revision, got, c.want)
		}
	}
}

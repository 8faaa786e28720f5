package queue_test

import (
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

func TestSchedulesShowTheirRunsAndCanBeTriggered(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		l.startNode()
		start := time.Now().Round(time.Second)
		l.schedule("cron", "0 * * * * *", 0)
		l.schedule("every", "@every 45s", 0)
		l.schedule("once", "@at "+start.Add(time.Hour).UTC().Format(time.RFC3339), 0)
		wantRuns := func(want ...[2]int) { // the last and the next run of each schedule, in seconds
			t.Helper()
			for i, s := range must(l.sender.Schedules(t.Context())) {
				got := [2]int{int(max(s.Last.Sub(start), 0).Seconds()), int(s.Next.Sub(start).Seconds())}
				if got != want[i] {
					t.Errorf("the last and next run of %s are at %v s, want %v", s.Name, got, want[i])
				}
			}
		}
		wantRuns([2]int{0, 60}, [2]int{0, 45}, [2]int{0, 3600})
		time.Sleep(100 * time.Second) // Both recurring schedules tick.
		wantRuns([2]int{60, 120}, [2]int{90, 135}, [2]int{0, 3600})

		for _, name := range []string{"every", "every", "once"} {
			l.check(l.sender.TriggerSchedule(t.Context(), name))
		}
		time.Sleep(time.Second) // The runs are forwarded.
		l.wantRuns("every triggered", 2)
		l.wantRuns("once", 1)
		wantRuns([2]int{60, 120}, [2]int{100, 135}, [2]int{100, 3600})
		if err := l.sender.TriggerSchedule(t.Context(), "typo"); !errors.Is(err, outcome.ErrNoSchedule) {
			t.Errorf("a missing schedule: %v", err)
		}
	})
}

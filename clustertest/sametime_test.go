package clustertest_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// Several schedules can have the same time.
func TestSchedulesWithTheSameTime(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	c := clustertest.New(t)
	n := c.Node("shop-1", shop(open))
	for name, m := range map[string]cluster.Message{"report": report{}, "remind": remind{"7"}} {
		if err := n.Schedule(t.Context(), name, "@daily", m); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Schedule(t.Context(), "hourly", "@hourly", charge{"7", 5}); err != nil {
		t.Fatal(err)
	}
	for day := 1; day <= 2; day++ {
		c.Advance(24 * time.Hour)
		if got := []int{len(clustertest.Handled[report](c)), len(clustertest.Handled[remind](c)), len(clustertest.Handled[charge](c))}; got[0] != day || got[1] != day || got[2] != 24*day {
			t.Errorf("after %d days: %d reports, %d reminders, %d charges", day, got[0], got[1], got[2])
		}
	}
}

func TestAdvanceByAnIntervalDeliversOneTick(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("shop-1", shop(open))
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1700 * time.Millisecond))) // The server rounds this up.
		if err := n.Schedule(t.Context(), "report", "@every 1h", report{}); err != nil {
			t.Fatal(err)
		}
		for hours := 1; hours <= 2; hours++ {
			c.Advance(time.Hour)
			if got := len(clustertest.Handled[report](c)); got != hours {
				t.Errorf("%d reports after %d hours", got, hours)
			}
		}
	})
}

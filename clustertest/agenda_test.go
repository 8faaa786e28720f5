package clustertest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type alarm struct{ Hour int }

func (alarm) Kind() string { return "alarm" }

// newAlarmClock returns a function that sets an alarm, and the hours of the alarms that have rung.
func newAlarmClock(t *testing.T, c *Cluster) (n *cluster.Node, set func(id string, hour int), rung *[]int) {
	rung = new([]int)
	n = c.Node("n", func(n *cluster.Node) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[alarm]) error {
			*rung = append(*rung, m.Body.Hour)
			return nil
		})
	})
	return n, func(id string, hour int) {
		if err := n.Send(t.Context(), cluster.Any(), alarm{hour}, cluster.ID(id), cluster.After(time.Duration(hour)*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}, rung
}

func TestAdvanceReadsEachDelayedMessageOnce(t *testing.T) {
	natstest.Heavy(t)
	repliesPerMessage := func(count int) (replies int) {
		natstest.Bubble(t, func(t *testing.T) {
			c := New(t)
			_, set, rung := newAlarmClock(t, c)
			for hour := count; hour > 0; hour-- {
				set(fmt.Sprint(hour), hour)
			}

			before := c.nc.Stats().InMsgs
			c.Advance(time.Duration(count+1) * time.Hour)
			replies = int(c.nc.Stats().InMsgs-before) / count
			if len(*rung) != count || !slices.IsSorted(*rung) {
				t.Errorf("the alarms %v have rung, want all %d in order", *rung, count)
			}
		})
		return replies
	}
	if few, many := repliesPerMessage(10), repliesPerMessage(100); many > few {
		t.Errorf("each of 100 messages costs %d replies, want at most the %d of each of 10", many, few)
	}
}

func TestAdvanceNoticesChangesBetweenCalls(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := New(t)
		n, set, rung := newAlarmClock(t, c)
		set("canceled", 1)
		set("moved", 2)
		set("kept", 3)
		c.Settle()

		if err := n.Cancel(t.Context(), "canceled"); err != nil {
			t.Fatal(err)
		}
		set("moved", 4)
		c.Advance(5 * time.Hour)
		if want := []int{3, 4}; !slices.Equal(*rung, want) {
			t.Errorf("the alarms %v have rung, want %v", *rung, want)
		}
	})
}

package cases_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

func TestDeadLettersAreReadOnce(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const many, few, size = 1000, 100, 2000
		ctx, srv := t.Context(), natstest.Memory(t)
		worker := join(t, srv, func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				return cluster.Permanent(errors.New("no " + m.Body.Text[:1]))
			})
		})
		fail := func(n int, letter string) {
			for range n {
				check(t, worker.Send(ctx, cluster.Any(), note{strings.Repeat(letter, size)}))
			}
			time.Sleep(time.Second) // The messages become dead letters.
		}
		fail(many, "x")
		fail(few, "y")
		n := join(t, srv, nil)
		inspector, letters := dashboard.Inspect(n), n.DeadLetters()
		isCheap := func(what string, f func()) {
			before := n.Conn().Stats().InBytes
			f()
			atMost(t, "bytes read for "+what, int(n.Conn().Stats().InBytes-before), many*size/20)
		}
		var groups []dashboard.Group
		hasGroups := func(want ...int) {
			var err error
			groups, err = inspector.Groups(ctx)
			check(t, err)
			var got []int
			for _, g := range groups {
				got = append(got, g.Count)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("the groups have %v dead letters, want %v", got, want)
			}
		}
		isCheap("the state", func() {
			s, err := inspector.State(ctx)
			check(t, err)
			if got := s.Kinds["note"].DeadNew; got != many+few {
				t.Errorf("%d new dead letters, want %d", got, many+few)
			}
		})
		hasGroups(many, few)
		large, small := groups[0].ID, groups[1].ID
		isCheap("two pages", func() {
			first, err := inspector.Letters(ctx, dashboard.Selection{Group: large, Limit: 5}, 0)
			check(t, err)
			second, err := inspector.Letters(ctx, dashboard.Selection{Group: large, Limit: 5}, first[4].Seq)
			check(t, err)
			if len(second) != 5 || second[0].Seq != first[0].Seq-5 || second[0].Reason != "no x" {
				t.Errorf("the second page does not continue the first: %d letters", len(second))
			}
		})
		isCheap("a step of the dashboard", func() {
			got, err := inspector.Drop(ctx, dashboard.Selection{Group: large, Limit: 10})
			if want := (dashboard.Settled{Done: 10, Left: many - 10}); got != want || err != nil {
				t.Errorf("got %+v (%v), want %+v", got, err, want)
			}
		})
		_, err := letters.Groups(ctx, cluster.DeadFilter{})
		check(t, err)
		isCheap("a step of DropAll", func() {
			if done, err := letters.DropAll(ctx, cluster.DeadFilter{Group: small, Limit: 10}); done != 10 || err != nil {
				t.Errorf("dropped %d (%v), want 10", done, err)
			}
		})
		fail(3, "z")
		isCheap("the changes of others", func() { hasGroups(many-10, few-10, 3) })
	})
}

package routing_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing"
)

// The view of the caller never shows that b is leaving.
func TestGatherOmitsNodeThatHasBegunToLeave(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, server := t.Context(), natstest.Memory(t)
		members := []routing.Member{
			{ID: "a", Token: "t1", Kinds: []string{"ask"}},
			{ID: "b", Token: "t2", Kinds: []string{"ask"}},
		}
		start := func(m routing.Member) *routing.Router {
			r, err := routing.New(server.Dial(t), routing.Config{Cluster: "shop", Node: m.ID})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = r.Close() })
			r.Handle("ask", func(context.Context, *routing.Msg) (routing.Raw, error) { return routing.Raw{}, nil }, routing.HandleOptions{})
			err = errors.Join(r.Open(ctx), r.Prepare(ctx, m.Token))
			r.Update(members, true)
			if err := errors.Join(err, r.Start(ctx)); err != nil {
				t.Fatal(err)
			}
			return r
		}
		a, b := start(members[0]), start(members[1])
		drained := make(chan error, 1)
		go func() { drained <- b.Drain(ctx) }()
		time.Sleep(225 * time.Millisecond) // It refuses calls after 200 ms.
		for name, tt := range map[string]struct {
			to   routing.Many
			want []string
		}{
			"all nodes":             {routing.All(), []string{"a"}},
			"named nodes":           {routing.Nodes("a", "b"), []string{"a", "b fails"}},
			"only the leaving node": {routing.Others(), []string{"b fails"}},
		} {
			var got []string
			for answer, err := range a.Gather(ctx, tt.to, routing.Raw{Name: "ask"}, routing.GatherOptions{}) {
				if err != nil {
					answer.Node += " fails"
				}
				got = append(got, answer.Node)
			}
			if slices.Sort(got); !slices.Equal(got, tt.want) {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		}
		if err := <-drained; err != nil {
			t.Error(err)
		}
	})
}

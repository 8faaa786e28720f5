package routing_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing"
)

// The view of the caller never shows that b is leaving.
func TestGatherOmitsNodeThatHasBegunToLeave(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, server := t.Context(), natstest.Memory(t)
		start := func(id string) (*routing.Router, kvregistry.Member) {
			nc := server.Dial(t)
			r, err := routing.New(nc, routing.Config{Cluster: "shop", Node: id, Mail: kvregistry.MailKeep, Log: slog.New(slog.DiscardHandler)})
			registry, registryErr := kvregistry.New(nc, kvregistry.Config{Cluster: "shop", Node: id})
			if err := errors.Join(err, registryErr); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = errors.Join(r.Close(), registry.Close()) })
			r.Handle("ask", func(context.Context, *routing.Delivery) (routing.Raw, error) { return routing.Raw{}, nil }, routing.HandleOptions{})
			if err := errors.Join(r.Open(ctx, registry), r.Prepare(ctx, "token-"+id)); err != nil {
				t.Fatal(err)
			}
			return r, kvregistry.Member{ID: id, Token: "token-" + id, Kinds: []string{"ask"}, State: kvregistry.Online}
		}
		a, first := start("a")
		b, second := start("b")
		a.Update(kvregistry.View{Members: []kvregistry.Member{first, second}})

		drain, err := b.BeginDrain()
		if err != nil {
			t.Fatal(err)
		}
		drain.StopIntake(ctx)
		drained := make(chan error, 1)
		go func() { drained <- drain.AwaitHandlers(ctx) }()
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

package limiter

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/request"
)

type endlessTerm struct{}

func (endlessTerm) Fence() uint64 { return 1 }
func (endlessTerm) Held() bool    { return true }

// An arbiter grants nothing until every node has reported, which these two never will.
func TestNodesThatCannotReportDoNotStallTheKind(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		server, log := natstest.Memory(t), slog.New(slog.DiscardHandler)
		member := func(id string, state members.State) members.Member {
			return members.Member{ID: id, Token: id, Kinds: []string{"k"}, Mail: "keep", State: state}
		}
		view := (*members.View)(nil).Next([]members.Member{
			member("new", members.Alive), member("older-release", members.Alive), member("drained", members.Leaving),
		}, true)
		listen := func(id string, runners map[string]*handler.Runner) {
			s := request.NewServer(server.Dial(t), "test", id, runners, log)
			t.Cleanup(s.Close)
			if err := s.Listen(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		state := func(n request.Node) members.State { return view.State(n.ID, n.Token) }
		caller, err := request.NewCaller(t.Context(), server.Dial(t), "test", "new", state, log)
		if err != nil {
			t.Fatal(err)
		}
		defer caller.Close()
		r := handler.New(handler.Kind{Name: "k", ClusterLimit: 1})
		l := New(t.Context(), Config{
			Node: "new", Kinds: map[string]*handler.Runner{"k": r}, Caller: caller, Now: time.Now, Log: log,
			View: func() *members.View { return view },
			Lock: func(ctx context.Context, _ string, do func(context.Context, dispatch.Term) error) error {
				return do(ctx, endlessTerm{})
			},
		})
		defer l.Close()
		listen("new", l.Runners())
		listen("older-release", nil)

		acquire := func(source handler.Source) (Permit, bool) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return l.Acquire(ctx, r, source)
		}
		permit, ok := acquire(handler.Keyed)
		if !ok {
			t.Fatal("a keyed message got no permit")
		}
		if _, ok := acquire(handler.Work); ok {
			t.Fatal("a work-queue message started beside it")
		}
		permit.Release(true)
		if _, ok := acquire(handler.Work); !ok {
			t.Error("the permit was not returned")
		}
	})
}

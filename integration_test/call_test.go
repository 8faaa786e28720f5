package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestCallReachesItsTarget(t *testing.T) {
	w := newWorld(t)
	echoes := func(n *cluster.Node) { handlers["test.echo"](n, func(said) {}) }
	caller := w.join(t, "caller", echoes)
	w.spawn(t, "p", "test.echo")
	joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: "q", Metadata: metadata("zone", "1")}, echoes))
	observer := w.observe(t)
	if _, seen := caller.View().Member(observer.ID()); seen {
		t.Error("an observer is a member")
	}
	for _, n := range []*cluster.Node{caller, observer} {
		sees(t, n, "all", online("caller", "p", "q"))
	}
	var offered []string
	last := cluster.PickFunc(func(_ string, from []cluster.Member) string {
		offered = nil
		for _, m := range from {
			offered = append(offered, m.ID)
		}
		return from[len(from)-1].ID
	})
	for what, c := range map[string]struct {
		from *cluster.Node
		to   cluster.One
		opts []cluster.CallOption
		want string // who answers 6 calls
	}{
		"one node":                  {caller, cluster.To("p"), nil, "p p p p p p"},
		"itself":                    {caller, cluster.To("caller"), nil, "caller caller caller caller caller caller"},
		"any, the others in turn":   {caller, cluster.Any(), nil, "p p p q q q"},
		"an observer":               {observer, cluster.Any(), nil, "caller caller p p q q"},
		"where a selector says":     {caller, cluster.Any(cluster.Where("zone=1")), nil, "q q q q q q"},
		"local first":               {caller, cluster.Any(), []cluster.CallOption{cluster.Pick(cluster.LocalFirst)}, "caller caller caller caller caller caller"},
		"a strategy of the program": {caller, cluster.Any(), []cluster.CallOption{cluster.Pick(last)}, "q q q q q q"},
	} {
		var answers []string
		for range 6 {
			got, err := cluster.Call(bounded(t), c.from, c.to, echo{"x"}, c.opts...)
			if err != nil || got.Text != "x" {
				t.Errorf("%s: %+v, %v", what, got, err)
			}
			answers = append(answers, got.Node)
		}
		slices.Sort(answers)
		if got := strings.Join(answers, " "); got != c.want {
			t.Errorf("%s: answered by %s, want %s", what, got, c.want)
		}
	}
	if want := []string{"caller", "p", "q"}; !slices.Equal(offered, want) {
		t.Errorf("a strategy chooses from %q, want %q", offered, want)
	}
}

func TestCallsGoElsewhereAfterACrash(t *testing.T) {
	w := newWorld(t)
	caller := w.join(t, "caller", nil)
	echoes := func(n *cluster.Node) { handlers["test.echo"](n, func(said) {}) }
	_, crash := w.crasher(t, cluster.Config{Node: "p"}, echoes)
	w.join(t, "q", echoes)
	sees(t, caller, "p and q", online("p", "q"))
	crash()
	// The caller may not know yet: then a call finds nobody at p, or is lost there.
	for range 20 {
		if got, err := cluster.Call(bounded(t), caller, cluster.Any(), echo{"x"}, cluster.Idempotent()); err != nil || got.Node != "q" {
			t.Fatalf("%+v, %v", got, err)
		}
	}
}

// TestCallsInProgressAtANodeThatIsLost: they end when the node is seen as lost,
// not with their contexts.
func TestCallsInProgressAtANodeThatIsLost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		most time.Duration
		end  func(*testing.T, *process)
	}{
		"killed": {soon, func(_ *testing.T, p *process) { p.Kill() }},
		"hangs":  {2 * soon, func(_ *testing.T, p *process) { p.hang() }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			caller := w.join(t, "caller", nil)
			p := w.spawn(t, "p", "test.hang")
			sees(t, caller, "p", online("p"))
			type outcome struct {
				got echoed
				err error
			}
			once, repeatable := make(chan outcome, 1), make(chan outcome, 1)
			call := func(to chan<- outcome, opts ...cluster.CallOption) {
				got, err := cluster.Call(bounded(t), caller, cluster.Any(), hang{}, opts...)
				to <- outcome{got, err}
			}
			go call(once)
			go call(repeatable, cluster.Idempotent())
			for range 2 {
				if line := p.next(t); line.Event != "begun" {
					t.Fatalf("%+v", line)
				}
			}
			w.join(t, "q", func(n *cluster.Node) {
				cluster.HandleCall(n, func(context.Context, *cluster.Msg[hang]) (echoed, error) { return echoed{Node: "q"}, nil })
			})
			sees(t, caller, "q", online("q"))
			begin := time.Now()
			c.end(t, p)
			if o := receive(t, repeatable, "the answer to the idempotent call"); o.err != nil || o.got.Node != "q" {
				t.Errorf("%+v", o)
			}
			if o := receive(t, once, "the end of the other call"); !errors.Is(o.err, cluster.ErrUnknown) {
				t.Errorf("%+v", o)
			}
			took := time.Since(begin)
			t.Logf("after %v", took.Round(time.Millisecond))
			if took > c.most {
				natstest.Latef(t, "after %v, %v at most", took, c.most)
			}
		})
	}
}

func TestHandlerErrorIsTheAnswer(t *testing.T) {
	w := newWorld(t)
	runs := make(chan string, 10)
	register := func(n *cluster.Node) {
		cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[refuse]) (echoed, error) {
			runs <- n.ID()
			switch m.Body.Code {
			case 0:
				return echoed{}, errors.New(m.Body.Text)
			case -1:
				panic(m.Body.Text)
			case -2:
				var none *cluster.HandlerError // a common mistake: this is no nil error
				return echoed{}, none
			case -3:
				return echoed{}, fmt.Errorf("%s: %w", m.Body.Text, &cluster.HandlerError{Node: "other", Kind: "other", Code: 404, Message: "no user"})
			}
			return echoed{}, &cluster.HandlerError{Code: m.Body.Code, Message: m.Body.Text}
		})
	}
	a := w.join(t, "a", register)
	w.join(t, "b", register)
	sees(t, a, "b", online("b"))
	for _, c := range []struct {
		q    cluster.Message
		code int
		text string // of the error; a panic tells the caller nothing
		runs int
	}{
		{refuse{404, "no such thing"}, 404, "no such thing", 1},
		{refuse{0, "two\nlines"}, 500, "two\nlines", 1},
		{refuse{-1, "secret"}, 500, "", 1},
		{refuse{-2, ""}, 500, "", 1},
		{refuse{-3, "load the user"}, 500, "load the user: handler of other at node other: no user", 1},
		{cluster.Raw{Name: "test.refuse", Data: []byte("[")}, 400, "", 0},
	} {
		var err error
		if q, ok := c.q.(refuse); ok {
			_, err = cluster.Call(bounded(t), a, cluster.Any(), q, cluster.Idempotent())
		} else {
			_, err = a.CallRaw(bounded(t), cluster.Any(), c.q.(cluster.Raw))
		}
		var refused *cluster.HandlerError
		if !errors.As(err, &refused) || refused.Code != c.code || !strings.Contains(refused.Message, c.text) || refused.Node == "" || strings.Contains(refused.Message, "goroutine") {
			t.Errorf("%+v: %v", c.q, err)
		}
		if errors.Is(err, cluster.ErrUnknown) || errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("two outcomes: %v", err)
		}
		for range c.runs {
			receive(t, runs, "the run")
		}
		if len(runs) > 0 {
			t.Errorf("%+v ran on %s, too", c.q, <-runs)
		}
	}
}

// TestFullNodeIsBusy: its calls go elsewhere, and a handler that hangs holds up nobody.
func TestFullNodeIsBusy(t *testing.T) {
	w := newWorld(t)
	const places = 256 // for calls of one kind
	begun, finish, deadlines := make(chan struct{}, 2*places), make(chan struct{}), make(chan time.Duration, 10)
	full := w.join(t, "full", func(n *cluster.Node) {
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[hang]) (echoed, error) {
			begun <- struct{}{}
			<-finish
			return echoed{Node: "full"}, nil
		})
		handlers["test.echo"](n, func(said) {})
	})
	caller := w.join(t, "caller", nil)
	answers := make(chan error, places)
	for range places {
		go func() {
			_, err := cluster.Call(bounded(t), caller, cluster.To("full"), hang{})
			answers <- err
		}()
	}
	for range places {
		receive(t, begun, "a call")
	}
	if _, err := cluster.Call(bounded(t), caller, cluster.To("full"), hang{}); !errors.Is(err, cluster.ErrNotDelivered) || !errors.Is(err, cluster.ErrBusy) {
		t.Errorf("a full node: %v", err)
	}
	w.join(t, "free", func(n *cluster.Node) {
		cluster.HandleCall(n, func(ctx context.Context, _ *cluster.Msg[hang]) (echoed, error) {
			end, _ := ctx.Deadline()
			deadlines <- time.Until(end)
			return echoed{Node: "free"}, nil
		})
	})
	sees(t, caller, "the free one", online("free"))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for range 4 {
		if got, err := cluster.Call(ctx, caller, cluster.Any(), hang{}); err != nil || got.Node != "free" {
			t.Errorf("%+v, %v", got, err)
		}
		// The handler knows how long the caller waits.
		if left := receive(t, deadlines, "the deadline"); left <= 0 || left > 21*time.Second {
			t.Errorf("the handler has %v, the caller 20 s", left)
		}
	}
	if got, err := cluster.Call(bounded(t), full, cluster.To("full"), echo{}); err != nil {
		t.Errorf("another kind of the full node: %+v, %v", got, err)
	}
	close(finish)
	for range places {
		if err := receive(t, answers, "the answer"); err != nil {
			t.Error(err)
		}
	}
}

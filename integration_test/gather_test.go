package integration_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// outcome says in one word how a call or its part of a gather ended.
func outcome(err error) string {
	var refused *cluster.HandlerError
	switch {
	case err == nil:
		return "answered"
	case errors.As(err, &refused):
		return "refused"
	case errors.Is(err, cluster.ErrNotDelivered) && !errors.Is(err, cluster.ErrUnknown):
		return "undelivered"
	case errors.Is(err, cluster.ErrUnknown) && !errors.Is(err, cluster.ErrNotDelivered):
		return "unknown"
	}
	return err.Error()
}

// gather returns "<node> <outcome>" of each pair, sorted.
func gather[Q cluster.Request[echoed]](ctx context.Context, t *testing.T, from *cluster.Node, to cluster.Many, q Q) string {
	t.Helper()
	var got []string
	for a, err := range cluster.Gather(ctx, from, to, q) {
		if err == nil && a.Body.Node != a.Node {
			t.Errorf("%+v", a)
		}
		got = append(got, a.Node+" "+outcome(err))
	}
	slices.Sort(got)
	return strings.Join(got, ", ")
}

func TestGatherNamesEveryNode(t *testing.T) {
	w := newWorld(t)
	caller := w.join(t, "caller", nil)
	for _, id := range []string{"p", "q", "r"} {
		joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: id, Metadata: metadata("zone", id)}, func(n *cluster.Node) {
			cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[echo]) (echoed, error) {
				if m.Body.Text == id {
					return echoed{}, errors.New("not I")
				}
				return echoed{id, m.Body.Text}, nil
			})
		}))
	}
	observer := w.observe(t)
	for _, from := range []*cluster.Node{caller, observer} {
		sees(t, from, "all", online("caller", "p", "q", "r"))
		for _, text := range []string{"x", strings.Repeat("large ", 10_000)} {
			for i, c := range []struct {
				to   cluster.Many
				want string
			}{
				{cluster.All(), "p answered, q answered, r answered"},
				{cluster.Others(), "p answered, q answered, r answered"},
				{cluster.All(cluster.Where("zone notin (p,q)")), "r answered"},
				{cluster.Nodes("q", "caller", "nobody"), "caller undelivered, nobody undelivered, q answered"},
				{cluster.All(cluster.Where("zone=moon")), ""},
				{cluster.All(cluster.Where("zone in x")), " undelivered"}, // nobody was asked
			} {
				if got := gather(bounded(t), t, from, c.to, echo{text}); got != c.want {
					t.Errorf("%s, %d: %q, want %q", from.ID(), i, got, c.want)
				}
			}
		}
	}
	if got := gather(bounded(t), t, caller, cluster.All(), echo{"q"}); got != "p answered, q refused, r answered" {
		t.Error(got)
	}
	if got := gather(bounded(t), t, caller, cluster.All(), refuse{}); got != " undelivered" {
		t.Errorf("a kind that nobody handles: %q", got)
	}
	for a, err := range cluster.Gather(bounded(t), caller, cluster.All(), echo{"first"}) {
		if err != nil || a.Node == "" {
			t.Errorf("%+v, %v", a, err)
		}
		break // the loop may end early
	}
}

// TestGatherEndsWithoutTheLost: three nodes have the request. One is killed, one
// hangs, one answers. Each is named long before the context ends.
func TestGatherEndsWithoutTheLost(t *testing.T) {
	w := newWorld(t)
	caller := w.join(t, "caller", nil)
	killed, hangs := w.spawn(t, "killed", "test.hang"), w.spawn(t, "hangs", "test.hang")
	w.join(t, "answers", func(n *cluster.Node) {
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[hang]) (echoed, error) { return echoed{Node: "answers"}, nil })
	})
	sees(t, caller, "all", online("killed", "hangs", "answers"))
	begin := time.Now()
	ends := make(chan map[string]string, 1)
	go func() {
		got := map[string]string{}
		for a, err := range cluster.Gather(bounded(t), caller, cluster.All(), hang{}) {
			got[a.Node] = outcome(err)
			t.Logf("%s after %v: %v", a.Node, time.Since(begin).Round(time.Millisecond), err)
		}
		ends <- got
	}()
	for _, p := range []*process{killed, hangs} {
		if line := p.next(t); line.Event != "begun" {
			t.Fatalf("%+v", line)
		}
	}
	killed.Kill()
	hangs.hang()
	got := receive(t, ends, "the end of the gather")
	if want := map[string]string{"killed": "unknown", "hangs": "unknown", "answers": "answered"}; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if took := time.Since(begin); took > limit/2 {
		t.Errorf("after %v: that is a timeout", took)
	}
	if got := gather(bounded(t), t, caller, cluster.All(), hang{}); got != "answers answered" {
		t.Errorf("the next gather: %q", got)
	}
}

func TestGatherEndsWithItsContext(t *testing.T) {
	w := newWorld(t)
	begun := make(chan struct{}, 10)
	hangs := func(n *cluster.Node) { handlers["test.hang"](n, func(said) { begun <- struct{}{} }) }
	caller := w.join(t, "a", hangs)
	w.join(t, "b", hangs)
	sees(t, caller, "b", online("b"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan string, 1)
	go func() { ended <- gather(ctx, t, caller, cluster.All(), hang{}) }()
	for i := range 2 {
		receive(t, begun, fmt.Sprint("handler ", i))
	}
	cancel()
	if got := receive(t, ended, "the end of the gather"); got != "a unknown, b unknown" {
		t.Error(got)
	}
}

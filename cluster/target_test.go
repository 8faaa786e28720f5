package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A Gather waits a moment for nodes that it does not know, but not for one after the other.
func TestGatherWaitsForUnknownNodesTogether(t *testing.T) {
	n := newNode(t, natstest.Memory(t), cluster.Config{Node: "n"})
	pricer(n)
	join(t, n)
	ids := []string{"n"}
	for i := range 40 {
		ids = append(ids, fmt.Sprint("unknown-", i))
	}
	begin, answers := time.Now(), 0
	for a, err := range cluster.Gather(t.Context(), n, cluster.Nodes(ids...), getPrice{"pen"}) {
		if answers++; (a.Node == "n") != (err == nil) || err != nil && !errors.Is(err, cluster.ErrNoMember) {
			t.Errorf("%s: %v", a.Node, err)
		}
	}
	if answers != len(ids) {
		t.Errorf("got %d answers, want %d", answers, len(ids))
	}
	if took := time.Since(begin); took > 5*time.Second {
		natstest.Latef(t, "Gather took %v, want at most 5 s", took)
	}
}

// A program may compute the ids of Nodes and find none.
func TestNoNodesAreNobody(t *testing.T) {
	n := newNode(t, natstest.Memory(t), cluster.Config{Node: "n"})
	got := make(chan string, 9)
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[greeting]) error {
		got <- m.Body.Text
		return nil
	})
	join(t, n)
	for name, opts := range map[string][]cluster.SendOption{"stored": nil, "at most once": {cluster.AtMostOnce()}} {
		if err := n.Send(t.Context(), cluster.Nodes(), greeting{name}, opts...); !errors.Is(err, cluster.ErrNotDelivered) || !errors.Is(err, cluster.ErrNoMember) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := n.Broadcast(t.Context(), greeting{"last"}); err != nil {
		t.Fatal(err)
	}
	if text := <-got; text != "last" {
		t.Errorf("a message to no node has arrived: %s", text)
	}
	for a, err := range cluster.Gather(t.Context(), n, cluster.Nodes(), getPrice{"pen"}) {
		t.Errorf("%v, %v", a, err)
	}
}

// Nobody can handle such a kind, so the error comes at once and says why.
func TestInvalidKindHasNoHandler(t *testing.T) {
	n := join(t, newNode(t, natstest.Memory(t), cluster.Config{Node: "n"}))
	begin := time.Now()
	err := n.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "order.*"})
	if !errors.Is(err, cluster.ErrNoHandler) || !strings.Contains(err.Error(), `contains '*'`) || time.Since(begin) > 10*time.Second {
		t.Errorf("%v after %v", err, time.Since(begin))
	}
}

package cases_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

// change is the body of all events.
type change struct {
	Key string
	N   int
	Pad string `json:",omitempty"`
}

type (
	placed change
	paid   change
)

func (placed) Kind() string { return "order.placed" }
func (paid) Kind() string   { return "order.paid" }

func accept[T any](context.Context, *cluster.Msg[T]) error { return nil }

// on returns a function that subscribes a node to one kind.
func on[T cluster.Message](group string, opts ...cluster.HandleOption) func(*cluster.Node) {
	return func(n *cluster.Node) { cluster.Subscribe(n, group, accept[T], opts...) }
}

// expectEvents settles the cluster and compares the events that were handled, such as "billing 1", in sorted order.
func expectEvents[T interface {
	placed | paid
	cluster.Message
}](t *testing.T, c *clustertest.Cluster, want ...string) {
	t.Helper()
	c.Settle()
	var got []string
	for _, r := range clustertest.Handled[T](c) {
		got = append(got, fmt.Sprint(r.Group, " ", change(r.Body).N))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("handled %q, want %q", got, want)
	}
}

// subscription returns the overview of one subscription.
func subscription(t *testing.T, n *cluster.Node, kind string) cluster.SubscriptionOverview {
	t.Helper()
	o, err := n.Overview(t.Context())
	check(t, err)
	for _, s := range o.Subscriptions {
		if s.Kind == kind {
			check(t, s.Err)
			return s
		}
	}
	t.Fatalf("the overview lacks %s: %+v", kind, o.Subscriptions)
	return cluster.SubscriptionOverview{}
}

package cases_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
)

func TestAGroupSurvivesTheLossOfAllData(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	n, got := newBilling(t, natstest.Dial(t, s.URL()), cluster.Config{})
	check(t, n.Join(t.Context()))
	s.RestartEmpty(t)
	natstest.Eventually(t, "an event is stored", func() bool { return n.Publish(t.Context(), placed{}) == nil })
	natstest.Eventually(t, "the group gets it", func() bool { return len(got) > 0 })
}

func TestPermissionsSuffice(t *testing.T) {
	t.Parallel()
	from := cluster.Source{Stream: "ORDERS", Subject: "orders.*"}
	grants, err := cluster.Permissions(cluster.Config{Cluster: "test"})
	check(t, err)
	grants, err = grants.WithSource("billing", from)
	check(t, err)
	s := natstest.Start(t, natstest.ConfigText(
		"authorization { users: [{ user: owner, password: b }, { user: node, password: b, "+grants.String()+" }] }"))
	js, _ := jetstream.New(natstest.Dial(t, s.URL(), nats.UserInfo("owner", "b")))
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
	check(t, err)
	n, got := newBilling(t, natstest.Dial(t, s.URL(), nats.UserInfo("node", "b")), cluster.Config{})
	cluster.SubscribeStream(n, "billing", from, func(_ context.Context, m *cluster.Msg[change]) error { got <- m.Body.N; return nil })
	check(t, n.Join(t.Context()))

	pad := strings.Repeat("x", 100<<10) // A worker reads such an event from the stream itself.
	_, err = js.Publish(t.Context(), "orders.1", []byte(`{"Pad":"`+pad+`"}`))
	check(t, errors.Join(err, n.Publish(t.Context(), placed{}), n.Publish(t.Context(), placed{Pad: pad}, cluster.OrderingKey("a"))))
	natstest.Eventually(t, "the group gets all events", func() bool { return len(got) == 3 })
	check(t, n.RewindGroup(t.Context(), "billing", time.Time{}))
	natstest.Eventually(t, "the group gets them again", func() bool {
		return len(got) == 6 && subscription(t, n, "billing.from.ORDERS").Lag == 0
	})
	check(t, n.Conn().LastError())
}

func TestNoProvisionNeedsTheStream(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	operator, err := cluster.New(nc, cluster.Config{Cluster: "test"})
	check(t, err)
	defer operator.Close()
	check(t, operator.Join(t.Context()))
	n, got := newBilling(t, nc, cluster.Config{NoProvision: true})
	if err := n.Join(t.Context()); !errors.Is(err, cluster.ErrMissing) || !strings.Contains(err.Error(), "catga_test_EVENTS") {
		t.Fatalf("Join without the stream: %v", err)
	}
	check(t, operator.Publish(t.Context(), paid{}))
	check(t, n.Join(t.Context()))
	check(t, n.Publish(t.Context(), placed{}))
	natstest.Eventually(t, "the group gets the event", func() bool { return len(got) == 1 })
}

func TestABackupKeepsEventsAndPositions(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	start := func() *embedded.Server {
		s, err := embedded.Start(t.Context(), embedded.Config{Dir: t.TempDir()})
		check(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	source, target, backup := start(), start(), filepath.Join(t.TempDir(), "backup")
	n, got := newBilling(t, source.Conn(), cluster.Config{})
	check(t, n.Join(t.Context()))
	check(t, n.Publish(t.Context(), placed{N: 1}, cluster.OrderingKey("a")))
	natstest.Eventually(t, "the first event is handled", func() bool { return len(got) == 1 })
	check(t, n.Pause("billing.on.order.placed"))
	check(t, n.Publish(t.Context(), placed{N: 2}, cluster.OrderingKey("a")))
	check(t, n.Leave(t.Context()))
	check(t, admin.Backup(t.Context(), source, backup))
	check(t, admin.Restore(t.Context(), target, backup))

	n, got = newBilling(t, target.Conn(), cluster.Config{})
	check(t, n.Join(t.Context()))
	check(t, n.Publish(t.Context(), placed{N: 3}, cluster.OrderingKey("a")))
	natstest.Eventually(t, "two events are handled", func() bool { return len(got) >= 2 })
	if first, second := <-got, <-got; first != 2 || second != 3 {
		natstest.Violationf(t, "after the restore, the group got the events %d and %d, want 2 and 3", first, second)
	}
}

package integration_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// shopNode is the node orders-1 of docs/reference/permissions.md over a connection of that
// user, not joined yet.
func shopNode(t *testing.T, srv *natstest.Server, user string, log *slog.Logger) (*cluster.Node, *nats.Conn) {
	t.Helper()
	nc := natstest.Dial(t, srv.URL(), nats.UserInfo(user, "pw"), nats.CustomInboxPrefix("_INBOX_orders-1"))
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: true, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Handle(n, func(context.Context, *cluster.Msg[note]) error { return nil })
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[echo]) (echoed, error) { return echoed{}, nil })
	return n, nc
}

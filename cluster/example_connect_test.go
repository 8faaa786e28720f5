package cluster_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// A node that has a user of its own can do nothing else on this NATS server.
func ExamplePermissions() {
	ctx := context.Background()
	cfg := cluster.Config{Cluster: "shop", Node: "orders-1"}
	may, err := cluster.Permissions(cfg)
	if err != nil {
		fmt.Println(err)
		return
	}
	srv, err := embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0", Users: []embedded.User{
		{Name: "orders-1", Password: "secret", Publish: may.Publish, Subscribe: may.Subscribe, Responses: may.Responses},
	}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer srv.Close()
	nc, err := cluster.Dial(ctx, srv.ClientURL(), nats.UserInfo("orders-1", "secret"), nats.CustomInboxPrefix("_INBOX_orders-1"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer nc.Close()
	node, err := cluster.New(nc, cfg)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()
	fmt.Println(node.Join(ctx))
	// Output: <nil>
}

func ExampleGrants_WithSource() {
	grants, err := cluster.Permissions(cluster.Config{Cluster: "shop", Node: "billing-1"})
	if err == nil {
		grants, err = grants.WithSource("billing", cluster.Source{Stream: "ORDERS"})
	}
	fmt.Println(grants.Publish[len(grants.Publish)-1], err)
	// Output: $JS.ACK.ORDERS.billing.> <nil>
}

func ExampleDial() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0"}) // or any NATS with JetStream
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	nc, err := cluster.Dial(ctx, srv.ClientURL(), cluster.LogTo(slog.Default()))
	if err != nil {
		log.Fatal(err)
	}
	defer nc.Close()
	fmt.Println(nc.IsConnected())
	// Output: true
}

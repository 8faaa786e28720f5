package redis_test

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"syscall"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/redis"
)

type PlaceOrder struct{ Number string }

func (PlaceOrder) Kind() string { return "order.place" }

// Any number of these processes are one cluster. They work on what other services add to the Redis Stream "orders".
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	srv, err := redis.DialOrStart(ctx, "redis://localhost:6379/0", embedded.Config{Dir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop"})
	if err != nil {
		log.Fatal(err)
	}

	db := goredis.NewClient(&goredis.Options{Addr: "localhost:6379"})
	defer db.Close()
	redis.Announce(node, db)
	redis.Import(node, db, "orders", "catga", func(e goredis.XMessage) (cluster.Target, cluster.Message) {
		number, _ := e.Values["n"].(string)
		return cluster.Any(), PlaceOrder{Number: number}
	})
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[PlaceOrder]) error {
		fmt.Println("order", m.Body.Number)
		return nil
	})
	if err := node.Run(ctx, nil); err != nil {
		log.Print(err)
	}
}

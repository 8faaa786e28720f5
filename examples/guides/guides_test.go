// Package guides_test has runnable examples for docs/cluster.md and docs/ownership.md.
package guides_test

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// run starts a server in memory and passes the example a function that adds a node to the cluster.
func run(example func(ctx context.Context, join joinFunc) error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		log.Panic(err)
	}
	defer srv.Close()
	var nodes []*cluster.Node
	err = example(ctx, func(cfg cluster.Config, register ...func(*cluster.Node)) *cluster.Node {
		cfg.Cluster = "shop"
		node, err := cluster.New(srv.Conn(), cfg)
		if err != nil {
			log.Panic(err)
		}
		for _, f := range register {
			f(node)
		}
		if err := node.Join(ctx); err != nil {
			log.Panic(err)
		}
		nodes = append(nodes, node)
		return node
	})
	for _, node := range nodes {
		_ = node.Close() // Some have left already.
	}
	if err != nil {
		log.Panic(err)
	}
}

type joinFunc func(cfg cluster.Config, register ...func(*cluster.Node)) *cluster.Node

func Example_membership() {
	run(func(ctx context.Context, join joinFunc) error {
		gateway := join(cluster.Config{Node: "gateway"})
		api := join(cluster.Config{Node: "api-1", Endpoint: "api-1:8080", Metadata: map[string]string{"role": "api"}})

		for e := range gateway.Watch(ctx) {
			if e.Member.Metadata["role"] != "api" {
				continue
			}
			if e.Member.State != cluster.Online || e.Member.Unready { // Updated reports both, before the port closes.
				fmt.Println("remove backend", e.Member.Endpoint)
				return nil
			}
			fmt.Println("use backend", e.Member.Endpoint)
			if err := api.Leave(ctx); err != nil { // as on SIGTERM
				return err
			}
		}
		return ctx.Err()
	})
	// Output:
	// use backend api-1:8080
	// remove backend api-1:8080
}

type Revoke struct{ Session string }

func (Revoke) Kind() string { return "session.revoke" }

func Example_routing() {
	run(func(ctx context.Context, join joinFunc) error {
		handledBy := make(chan string, 3)
		register := func(node *cluster.Node) {
			cluster.Handle(node, func(context.Context, *cluster.Msg[Revoke]) error {
				handledBy <- node.ID()
				return nil
			})
		}
		join(cluster.Config{Node: "c", Metadata: map[string]string{"zone": "us"}}, register)
		join(cluster.Config{Node: "b", Metadata: map[string]string{"zone": "eu"}}, register)
		a := join(cluster.Config{Node: "a", Metadata: map[string]string{"zone": "eu"}}, register)

		for _, send := range []struct {
			target     cluster.Target
			recipients int
		}{
			{cluster.To("b"), 1},
			{cluster.All(), 3},
			{cluster.Others(), 2},
			{cluster.All(cluster.Where("zone = eu")), 2},
		} {
			if err := a.Send(ctx, send.target, Revoke{Session: "s-17"}); err != nil {
				return err
			}
			var ids []string
			for range send.recipients {
				ids = append(ids, <-handledBy)
			}
			slices.Sort(ids)
			fmt.Println(ids)
		}
		return nil
	})
	// Output:
	// [b]
	// [a b c]
	// [b c]
	// [a b]
}

func Example_ownership() {
	run(func(ctx context.Context, join joinFunc) error {
		events := make(chan string, 10)
		register := func(node *cluster.Node) {
			scrapes := cluster.Spread(node, "scrape", func(ctx context.Context, target string, _ cluster.Term) error {
				events <- node.ID() + " starts " + target
				<-ctx.Done()
				events <- node.ID() + " stops " + target
				return nil
			})
			if err := scrapes.Set([]string{"db:9100"}); err != nil {
				log.Panic(err)
			}
		}
		a := join(cluster.Config{Node: "a"}, register)
		fmt.Println(<-events)

		b := join(cluster.Config{Node: "b"}, register)
		if err := a.Leave(ctx); err != nil {
			return err
		}
		fmt.Println(<-events)
		fmt.Println(<-events)
		owner, _ := b.View().Owner("scrape", "db:9100")
		fmt.Println("the owner is", owner.ID)
		return nil
	})
	// Output:
	// a starts db:9100
	// a stops db:9100
	// b starts db:9100
	// the owner is b
}

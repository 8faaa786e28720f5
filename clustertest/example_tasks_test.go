package clustertest_test

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

func ExampleCluster_RunningTasks() {
	c := clustertest.New(t)
	register := func(n *cluster.Node) {
		scrapes := cluster.Spread(n, "scrape", func(ctx context.Context, _ string, _ cluster.Term) error {
			<-ctx.Done()
			return nil
		})
		if err := scrapes.Set([]string{"api", "cache", "db", "web"}); err != nil {
			t.Fatal(err)
		}
	}
	c.Node("a", register)
	c.Node("b", register)
	c.Settle()
	fmt.Println(c.RunningTasks("scrape"))
	c.Kill("a")
	c.Settle()
	fmt.Println(c.RunningTasks("scrape"))
	// Output:
	// map[api:a cache:a db:b web:a]
	// map[api:b cache:b db:b web:b]
}

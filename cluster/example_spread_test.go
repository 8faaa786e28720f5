package cluster_test

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
)

// Each target is scraped by one node. When that node leaves, the other one takes over.
func ExampleSpread() {
	d := newDemo()
	defer d.end()
	started := make(chan string, 10)
	register := func(n *cluster.Node) {
		scrapes := cluster.Spread(n, "scrape", func(ctx context.Context, target string, _ cluster.Term) error {
			started <- n.ID() + " scrapes " + target
			<-ctx.Done()
			return nil
		})
		if err := scrapes.Set([]string{"db:9100"}); err != nil {
			panic(err)
		}
	}
	n1 := d.join("n1", register)
	fmt.Println(<-started)
	n2 := d.join("n2", register)
	if err := n1.Leave(d.ctx); err != nil {
		panic(err)
	}
	fmt.Println(<-started)
	owner, _ := n2.View().Owner("scrape", "db:9100")
	fmt.Println("requests go to", owner.ID)
	// Output:
	// n1 scrapes db:9100
	// n2 scrapes db:9100
	// requests go to n2
}

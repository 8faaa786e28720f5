// Observer prints the number of queued messages of the kind "sync" in the cluster "shop", whose URL is its argument.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/catga/catga-go/cluster"
)

func main() {
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, os.Args[1])
	must(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	must(err)
	must(n.Observe(ctx))
	count := 0
	for _, err := range n.Queued().Find(ctx, cluster.QueuedFilter{Kind: "sync"}) {
		must(err)
		count++
	}
	fmt.Print(count)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

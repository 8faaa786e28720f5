// Command released is a node of a release that has no subscription. It forwards delayed events and takes part in failover.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/catga/catga-go/cluster"
)

func main() {
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	n.HandleRaw("other", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
	for n.Join(ctx) != nil {
		time.Sleep(100 * time.Millisecond) // NATS may be down.
	}
	<-n.Done()
}

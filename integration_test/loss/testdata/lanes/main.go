// Command lanes handles the tasks of the lane tests, and prints the ID of each one that succeeds. With the build tag
// lanes, it has limits.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/catga/catga-go/cluster"
)

type task struct {
	Sleep time.Duration
	Fails int
}

func (task) Kind() string { return "lane.task" }

var options = []cluster.HandleOption{cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever, Max: time.Second})}

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

// run leaves the cluster gracefully when standard input is closed.
func run(ctx context.Context, url, id string) error {
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return err
	}
	defer nc.Close()
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id})
	if err != nil {
		return err
	}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[task]) error {
		time.Sleep(m.Body.Sleep)
		if m.Attempt <= m.Body.Fails {
			return errors.New("planned failure")
		}
		_, err := fmt.Println(m.ID)
		return err
	}, options...)
	for node.Join(ctx) != nil {
		time.Sleep(100 * time.Millisecond) // NATS may be unavailable.
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	return node.Leave(ctx)
}

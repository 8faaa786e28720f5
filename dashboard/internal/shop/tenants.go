package main

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
)

// seedTenants declares 5,000 schedules, counting the one that every node has, and assigns a task.
func seedTenants(ctx context.Context, n *cluster.Node, tasks *cluster.Tasks) error {
	names := []string{"<img src=x>'\".example.com"}
	for i := range 4998 {
		names = append(names, fmt.Sprintf("tenant:%04d", i))
	}

	for _, name := range names {
		if err := n.Schedule(ctx, name, "@every 24h", Order{}, cluster.SendTo(cluster.Key("account/"+name))); err != nil {
			return err
		}
	}
	return tasks.Assign(map[string]string{"db:9100": n.ID()})
}

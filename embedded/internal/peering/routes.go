package peering

import (
	"context"
	"slices"
	"time"

	"github.com/catga/catga-go/embedded/internal/instance"
)

// sightingAge is how long a RouteCheck relies on its last search for the running servers.
const sightingAge = time.Second

// RouteCheck finds the running servers to which a starting server lacks routes. The zero value is ready to use.
type RouteCheck struct {
	running    []string
	searchedAt time.Time
}

// ListUnrouted returns the names of those servers. Only a probe tells a server without any route from one that is down. A
// server that has never answered one in time is left out, so that a lost machine hardly delays a start.
func (c *RouteCheck) ListUnrouted(ctx context.Context, i *instance.Instance) []string {
	isComplete := i.CountServers() >= max(i.Spec.Servers, i.Metadata().Size) && !i.LacksRoutes()
	if isComplete {
		return nil
	}

	if time.Since(c.searchedAt) >= sightingAge {
		c.search(ctx, i.Spec)
	}
	return i.ListUnrouted(c.running)
}

func (c *RouteCheck) search(ctx context.Context, spec instance.Spec) {
	deadline := time.Now().Add(contactTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	running := Discover(ctx, spec).ListRunning()
	if !time.Now().Before(deadline) { // A timeout does not show that a server has stopped.
		running = append(running, c.running...)
		slices.Sort(running)
	}
	c.running, c.searchedAt = slices.Compact(running), time.Now()
}

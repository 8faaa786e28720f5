package natstest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Cluster is a JetStream cluster of nats-server processes.
type Cluster struct {
	Servers []*Server
	routes  []routeProxy // set by StartPartitionable
}

// StartCluster starts a cluster of n servers and returns when JetStream accepts writes.
func StartCluster(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	Scenario(t)
	ports := freePorts(t, n)
	var routes []string
	for _, p := range ports {
		routes = append(routes, fmt.Sprintf("nats://127.0.0.1:%d", p))
	}
	c := &Cluster{}
	for i := range n {
		s := newServer(t, fmt.Sprintf("s%d", i+1), append([]Option{
			Args("-cluster_name", "test", "-cluster", routes[i], "-routes", strings.Join(routes, ",")),
			ConfigText("cluster { no_advertise: true }"),
		}, opts...)...)
		s.start(t)
		c.Servers = append(c.Servers, s)
	}
	c.waitComplete(t)
	return c
}

// waitComplete waits until every server is healthy, reaches the others and can host streams.
func (c *Cluster) waitComplete(t testing.TB) {
	t.Helper()
	for _, s := range c.Servers {
		s.WaitReady(t)
	}
	for end := time.Now().Add(ready); !c.hasAllRoutes() || !c.canPlaceStreams(); {
		if time.Now().After(end) {
			SetupFailedf(t, "natstest: not all of %d servers have their routes and take streams after %v", len(c.Servers), ready)
		}
		time.Sleep(10 * time.Millisecond) // The servers announce this in no event.
	}
}

// hasAllRoutes reports whether the servers are fully connected. Raft has a route of its own, so a cluster can be healthy
// while two servers have closed the routes for clients as duplicates, and wait a second before they dial again.
func (c *Cluster) hasAllRoutes() bool {
	for _, s := range c.Servers {
		var routes server.Routez
		if s.readMonitor("/routez", &routes) != nil || routes.NumRoutes < (server.DEFAULT_ROUTE_POOL_SIZE+1)*(len(c.Servers)-1) {
			return false
		}
	}
	return true
}

// canPlaceStreams reports whether the leader can place streams on all servers. Each server is healthy before
// it knows that the others are.
func (c *Cluster) canPlaceStreams() bool {
	for _, s := range c.Servers {
		var info struct {
			Meta struct {
				Leader   string `json:"leader"`
				Replicas []struct {
					Offline bool `json:"offline"`
				} `json:"replicas"`
			} `json:"meta_cluster"`
		}
		if s.readMonitor("/jsz", &info) != nil || info.Meta.Leader != s.name || len(info.Meta.Replicas) != len(c.Servers)-1 {
			continue // Only the leader lists the others.
		}
		for _, r := range info.Meta.Replicas {
			if r.Offline {
				return false
			}
		}
		return true
	}
	return false
}

// readMonitor decodes the JSON of a monitoring endpoint into v.
func (s *Server) readMonitor(path string, v any) error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	resp, err := client.Get(s.MonitorURL() + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(v)
}

// URL returns the URLs of all servers.
func (c *Cluster) URL() string {
	var urls []string
	for _, s := range c.Servers {
		urls = append(urls, s.URL())
	}
	return strings.Join(urls, ",")
}

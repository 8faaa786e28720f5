package redis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
)

const (
	nodePrefix = "catga:nodes:"
	// nodeTTL is how long a node's key remains in Redis after it was last written.
	nodeTTL   = 5 * time.Second
	scanCount = 1000 // keys examined per SCAN call
)

// Node describes a service that is registered in Redis. It is stored as JSON under the key catga:nodes:<ID>, where
// programs in any language can read and write it. A service registers itself by writing its key every second:
//
//	{"NodeId":"orders-1","Endpoint":"10.0.0.7:8080","LastSeen":"2026-01-02T03:04:05Z","Metadata":{"zone":"eu"}}
type Node struct {
	ID       string            `json:"NodeId"` // the node ID
	Endpoint string            // the address at which the service can be reached, from cluster.Config.Endpoint
	LastSeen time.Time         // when the key was last written
	Metadata map[string]string // the node's labels, from cluster.Config.Metadata
}

// Announce publishes the cluster's members in Redis, so that services without NATS can discover them. One elected node
// writes the keys of all members once per second, and a key expires 5 seconds after its last write. Call Announce
// before Join.
//
// Node IDs must be unique among all clusters that announce to the same Redis database.
func Announce(n *cluster.Node, db *goredis.Client) {
	cluster.Lead(n, "redis.nodes", func(ctx context.Context, _ cluster.Term) error {
		out := outageLog{log: n.Config().Log, operation: "redis: announce members"}
		tick := time.NewTicker(renewInterval)
		defer tick.Stop()
		for {
			attempt, cancel := context.WithTimeout(ctx, nodeTTL)
			_, err := db.Pipelined(attempt, func(p goredis.Pipeliner) error {
				for _, m := range n.Members() {
					if m.State == cluster.Offline {
						continue
					}
					text, err := json.Marshal(Node{ID: m.ID, Endpoint: m.Endpoint, LastSeen: time.Now().UTC(), Metadata: m.Metadata})
					if err != nil {
						return err
					}
					p.Set(attempt, nodePrefix+m.ID, text, nodeTTL)
				}
				return nil
			})
			cancel()
			out.recordAttempt(ctx, err)
			select {
			case <-tick.C:
			case <-ctx.Done():
				return nil
			}
		}
	})
}

// Nodes returns the services that are registered in Redis, sorted by ID: the members of clusters that call [Announce],
// and services that write their own key. If some keys hold invalid JSON, Nodes returns the remaining services together
// with an error that names those keys.
func Nodes(ctx context.Context, db *goredis.Client) ([]Node, error) {
	found := map[string]Node{} // SCAN may return a key more than once.
	var invalid []error
	for cursor := uint64(0); ; {
		keys, next, err := db.Scan(ctx, cursor, nodePrefix+"*", scanCount).Result()
		var values []any
		if err == nil && len(keys) > 0 {
			values, err = db.MGet(ctx, keys...).Result()
		}
		if err != nil {
			return nil, fmt.Errorf("redis: nodes: %w", addAdvice(err))
		}
		for i, v := range values {
			text, ok := v.(string)
			if !ok {
				continue // The key expired after the scan.
			}
			var n Node
			if err := json.Unmarshal([]byte(text), &n); err != nil {
				invalid = append(invalid, fmt.Errorf("redis: nodes: key %s does not hold a JSON node: %w: "+
					"fix the program that writes it", keys[i], err))
				continue
			}
			found[keys[i]] = n
		}
		if cursor = next; cursor == 0 {
			break
		}
	}
	nodes := make([]Node, 0, len(found))
	for _, n := range found {
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes, errors.Join(invalid...)
}

package redis

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/risk"
)

// The name of a stream or channel is unique only within one Redis. This file tracks the sources that share a name.

// nodeSources holds the lock names of a node's sources. Import and Subscribe are independent calls, so this is the only
// way for one to learn of another.
type nodeSources struct {
	mu    sync.Mutex
	locks []string
}

// source is a stream or channel that a node reads.
type source struct {
	node   *cluster.Node
	all    *nodeSources
	prefix string // the beginning of the lock name of every source with the same name
}

// registerSource records that n reads a stream or channel from origin, which identifies the Redis and the consumer
// group. It logs the warning if another node reads the same name from an origin that n does not know.
//
// Each origin is advertised as a lock. Its holder lists the locks after acquiring it, so of two origins, at least the
// later one sees the other.
func registerSource(n *cluster.Node, operation, name, origin, warning string) source {
	all := core.Get(n, func() *nodeSources { return &nodeSources{} })
	s := source{node: n, all: all, prefix: lockName("source."+operation, name) + "."}
	lock := fmt.Sprintf("%s%08x", s.prefix, crc32.ChecksumIEEE([]byte(origin)))
	cluster.Lead(n, lock, func(ctx context.Context, _ cluster.Term) error {
		holders, err := n.Holders(ctx)
		if err != nil {
			return err
		}
		own, members := s.namesakes(), n.Members()
		for _, h := range holders {
			alive := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Incarnation == h.Incarnation })
			if alive && strings.HasPrefix(h.Name, s.prefix) && !slices.Contains(own, h.Name) {
				n.Config().Log.Warn(warning, "name", name, "source", origin, "other_node", h.Node, risk.Attr())
			}
		}
		<-ctx.Done()
		return nil
	})

	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.all.locks = append(s.all.locks, lock)
	return s
}

// namesakes returns the lock names of the node's sources that have the same name as s, including s itself.
func (s source) namesakes() []string {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	locks := slices.Clone(s.all.locks)
	return slices.DeleteFunc(locks, func(lock string) bool { return !strings.HasPrefix(lock, s.prefix) })
}

// streamOrigin describes where a consumer group is.
func streamOrigin(db *goredis.Client, group string) string {
	return fmt.Sprintf("%s/%d, group %s", db.Options().Addr, db.Options().DB, group)
}

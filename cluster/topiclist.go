package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/pubsub/topics"
)

// TopicInfo describes a topic, as returned by [Node.Topics].
type TopicInfo struct {
	Name     string // as passed to Topic
	Messages int    // number of retained messages
}

// Topics returns the topics that retain at least one message, sorted by name. It also works on an observer. To read a
// topic without knowing the types of its messages, use [Read] or [Follow] with [Raw].
func (n *Node) Topics(ctx context.Context) ([]TopicInfo, error) {
	counts, err := topics.List(ctx, n.nc, n.cfg.Cluster)
	if err != nil {
		return nil, fmt.Errorf("cluster: list topics: %w", err)
	}
	all := make([]TopicInfo, 0, len(counts))
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		all = append(all, TopicInfo{Name: name, Messages: counts[name]})
	}
	return all, nil
}

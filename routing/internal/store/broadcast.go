package store

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// joinTime is how long a node may have a consumer before all others know the node.
const joinTime = 3 * time.Second

// SweepBroadcasts removes the broadcasts that every node has handled. It returns whether that was at
// least half of all. One node of the cluster does this from time to time, and a sender that finds the
// stream full.
func (s *Store) SweepBroadcasts(ctx context.Context) (most bool, err error) {
	i, err := streams.Info(ctx, s.JS, s.Stream(Fanout), ">")
	if err != nil {
		return false, fmt.Errorf("sweep broadcasts: %w", err)
	}
	if i.State.Msgs == 0 {
		return false, nil
	}
	floors := map[string]uint64{} // by subject: up to there, all nodes have handled it
	for subject := range i.State.Subjects {
		floors[subject] = i.State.LastSeq
	}
	// A consumer that is created from now on begins after LastSeq.
	nodes, err := s.listeners(ctx)
	if err != nil {
		return false, err
	}
	for _, c := range nodes {
		for _, subject := range append(c.Config.FilterSubjects, c.Config.FilterSubject) {
			if floor, ok := floors[subject]; ok {
				floors[subject] = min(floor, c.AckFloor.Stream)
			}
		}
	}
	removed := 0
	for subject, floor := range floors {
		n, err := s.Purge(ctx, Fanout, subject, floor+1)
		if err != nil {
			return false, err
		}
		removed += n
	}
	return removed >= int(i.State.Msgs+1)/2, nil
}

// makeRoom removes broadcasts because their stream is full: first those that every node has handled,
// and then those that wait only for nodes that are gone.
func (s *Store) makeRoom(ctx context.Context) (ok bool) {
	most, err := s.SweepBroadcasts(ctx)
	if err == nil && !most {
		var nodes []*jetstream.ConsumerInfo
		nodes, err = s.listeners(ctx)
		for _, c := range nodes {
			joins := c.TimeStamp.Sub(c.Created) < joinTime
			if id, _ := wire.ParseNodeConsumer(c.Name); !joins && s.Gone(id) && s.JS.DeleteConsumer(ctx, c.Stream, c.Name) == nil {
				s.Log.Warn("the stream of broadcasts was full: a lost node misses what it kept", "node", id)
			}
		}
		if err == nil {
			_, err = s.SweepBroadcasts(ctx)
		}
	}
	return err == nil
}

// listeners returns the consumers of all nodes that get broadcasts. It returns an error if any is
// missing: what its node has not handled would be removed.
func (s *Store) listeners(ctx context.Context) ([]*jetstream.ConsumerInfo, error) {
	all, err := streams.Consumers(ctx, s.NC, s.Stream(Fanout))
	return slices.DeleteFunc(all, func(c *jetstream.ConsumerInfo) bool {
		_, ofNode := wire.ParseNodeConsumer(c.Name)
		return !ofNode
	}), err
}

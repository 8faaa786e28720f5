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

// joinGracePeriod is how long a joining node may have a consumer before all other nodes know about it.
const joinGracePeriod = 3 * time.Second

// PurgeBroadcasts removes the broadcasts that every node has handled, and reports whether those were at least half of
// the stream. One node per cluster calls it periodically, and so does a sender that finds the stream full.
func (s *Store) PurgeBroadcasts(ctx context.Context) (most bool, err error) {
	i, err := streams.Info(ctx, s.JS, s.Stream(Fanout), ">")
	if err != nil {
		return false, fmt.Errorf("purge broadcasts: %w", err)
	}
	if i.State.Msgs == 0 {
		return false, nil
	}
	floors := map[string]uint64{} // per subject, the sequence up to which all nodes have acknowledged
	for subject := range i.State.Subjects {
		floors[subject] = i.State.LastSeq
	}
	// A consumer that is missing from this list was created later, so it starts after LastSeq.
	nodes, err := s.broadcastConsumers(ctx)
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

// freeBroadcastSpace makes space in a full FANOUT. It purges the broadcasts that every node has handled and, if that
// frees less than half, also those that are retained only for nodes that are gone.
func (s *Store) freeBroadcastSpace(ctx context.Context) (ok bool) {
	most, err := s.PurgeBroadcasts(ctx)
	if err == nil && !most {
		var nodes []*jetstream.ConsumerInfo
		nodes, err = s.broadcastConsumers(ctx)
		for _, c := range nodes {
			joins := c.TimeStamp.Sub(c.Created) < joinGracePeriod
			if id, _ := wire.ParseNodeConsumer(c.Name); !joins && s.Gone(id) &&
				s.JS.DeleteConsumer(ctx, c.Stream, c.Name) == nil {
				s.Log.Warn("broadcast stream is full; dropped the broadcasts retained for an absent node", "node", id)
			}
		}
		if err == nil {
			_, err = s.PurgeBroadcasts(ctx)
		}
	}
	return err == nil
}

// broadcastConsumers returns the FANOUT consumers of all nodes. An incomplete list is an error, because the caller
// would purge broadcasts that an omitted node has not handled.
func (s *Store) broadcastConsumers(ctx context.Context) ([]*jetstream.ConsumerInfo, error) {
	all, err := streams.Consumers(ctx, s.NC, s.Stream(Fanout))
	return slices.DeleteFunc(all, func(c *jetstream.ConsumerInfo) bool {
		_, ofNode := wire.ParseNodeConsumer(c.Name)
		return !ofNode
	}), err
}

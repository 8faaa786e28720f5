package overview

import (
	"bytes"
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// outboxReadTimeout keeps a store without a leader from delaying the overview. Other findings report such a store.
	outboxReadTimeout     = time.Second
	maxConcurrentOutboxes = 64
)

// readStoreOutboxes returns the age of the oldest row in each state store, or 0, by the name of its outbox. It reads the stores
// themselves, because no running node may have opened them. It omits those that it cannot read.
func readStoreOutboxes(ctx context.Context, nc *nats.Conn, c wire.Cluster) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, outboxReadTimeout)
	defer cancel()

	var stores []string
	for _, stream := range provision.PossibleStateStreams(ctx, nc, c) {
		if named, _ := c.LookupStream(stream); access.Allows(ctx, nc, access.GetMessage(stream)) {
			stores = append(stores, named.Store)
		}
	}

	oldest := make([]read.Message, len(stores))
	errs := make([]error, len(stores))
	_ = flight.ForEach(maxConcurrentOutboxes, len(stores), func(i int) error {
		bucket := c.StateBucket(stores[i])
		rows := read.Query{Seq: 1, NextBySubj: bucket.KeySubject(wire.OutboxRowPrefix + ">")}
		oldest[i], _, errs[i] = read.Get(ctx, nc, bucket.Stream(), rows)
		return nil
	})

	ages := map[string]time.Duration{}
	for i, row := range oldest {
		// The name of a stream does not tell the store "eu_orders" of the cluster "shop" from "orders" of "shop_eu".
		isOwn := bytes.HasPrefix(row.Data, []byte(c.Absolute("")))
		name := wire.OutboxName(stores[i])
		switch {
		case isOwn:
			ages[name] = max(clock.Of(nc).Since(row.Time), 0)
		case errs[i] == nil && row.Seq == 0:
			ages[name] = 0
		}
	}
	return ages
}

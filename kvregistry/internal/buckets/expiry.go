package buckets

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/clock"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// A crash of NATS can revive a record or a heartbeat once the marker of its expiry has expired too, and the server then
// forgets its TTL. A forgotten node would be listed forever, or keep its consumers.

// isOverdue reports whether a message has outlived both its TTL and the marker that should have replaced it.
func isOverdue(m read.Message, now time.Time) bool {
	seconds, err := strconv.Atoi(m.Header.Get(jetstream.MsgTTLHeader))
	return err == nil && now.Sub(m.Time) > time.Duration(seconds)*time.Second+markerTTL
}

// decodeStored turns the messages of a bucket into changes, in which an overdue one counts as expired.
func (s *Store) decodeStored(ctx context.Context, bucket string, messages ...read.Message) ([]schema.Change, error) {
	now := clock.Of(s.nc).Now()
	if slices.ContainsFunc(messages, func(m read.Message) bool { return isOverdue(m, now) }) {
		// The clock of this node may be wrong, because it is not synchronized before the first read.
		info, err := read.CurrentInfo(ctx, s.js, schema.Stream(bucket))
		if err != nil {
			return nil, err
		}
		now = info.TimeStamp
	}

	var changes []schema.Change
	for _, m := range messages {
		c := toChange(m)
		if isOverdue(m, now) {
			c.Data = nil
		}
		changes = append(changes, c)
	}
	return changes, nil
}

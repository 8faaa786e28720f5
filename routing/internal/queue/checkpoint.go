package queue

import (
	"cmp"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

const (
	// checkpointsPerRetention is how often a node renews its checkpoint within the age limit of broadcasts. Each renewal is a
	// replicated write, and the time since the last one counts toward the node's next absence.
	checkpointsPerRetention = 8
	// minCheckpointInterval bounds those writes if the age limit is very short.
	minCheckpointInterval = 10 * time.Second
)

// broadcastCheckpoint tells a node's next Join what the node may have missed. The times that NATS reports for a consumer
// cannot do that: a restart of the server erases that of the last ack, and can misreport that of the creation.
//
// The checkpoint is in the consumer's metadata, so it is created atomically with the consumer, and survives a failed Join.
type broadcastCheckpoint struct {
	// gap identifies the creation of the consumer until Config.OnMissedBroadcasts has been called for it, and is 0 afterwards.
	gap int64
	// caughtUp is a time before which every broadcast was delivered or reported as missed.
	caughtUp time.Time
}

func newGapID() int64 { return 1 + rand.Int64N(math.MaxInt64) }

// readCheckpoint returns the checkpoint of a broadcast consumer. If an older release has written the consumer, it has no gap,
// and its time is an estimate.
func readCheckpoint(info *jetstream.ConsumerInfo) broadcastCheckpoint {
	gap, _ := strconv.ParseInt(info.Config.Metadata[wire.MetadataGap], 10, 64) // It is 0 if the key is absent.
	caughtUp, err := time.Parse(time.RFC3339Nano, info.Config.Metadata[wire.MetadataCaughtUp])
	if err != nil {
		caughtUp = *cmp.Or(info.AckFloor.Last, &info.Created)
	}
	return broadcastCheckpoint{gap: gap, caughtUp: caughtUp}
}

// encode returns the checkpoint as the metadata of a consumer.
func (b broadcastCheckpoint) encode() map[string]string {
	metadata := map[string]string{wire.MetadataCaughtUp: b.caughtUp.UTC().Format(time.RFC3339Nano)}
	if b.gap != 0 {
		metadata[wire.MetadataGap] = strconv.FormatInt(b.gap, 10)
	}
	return metadata
}

func (c *consumer) configWith(b broadcastCheckpoint) jetstream.ConsumerConfig {
	config := c.config
	config.Metadata = b.encode()
	return config
}

// checkpointInterval returns the time between checkpoints for a stream's age limit, which is 0 if there is none.
func checkpointInterval(maxAge time.Duration) time.Duration {
	return max(cmp.Or(maxAge, broadcastConsumerTTL)/checkpointsPerRetention, minCheckpointInterval)
}

package backup

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/natsio/read"
)

// consumer is the entry of a consumer in a snapshot.
type consumer struct {
	Config json.RawMessage `json:"config"`
	State  consumerState   `json:"state"`
}

type consumerState struct {
	Delivered   position        `json:"delivered"`
	AckFloor    position        `json:"ack_floor"`
	Pending     json.RawMessage `json:"pending,omitempty"`
	Redelivered json.RawMessage `json:"redelivered,omitempty"`
}

type position struct {
	Consumer uint64 `json:"consumer_seq"`
	Stream   uint64 `json:"stream_seq"`
}

// addConsumer keeps an entry of the snapshot if it describes a consumer.
func (c *streamCopy) addConsumer(e snapshot.Entry) error {
	name, ok := strings.CutPrefix(e.Name, snapshot.ConsumerPrefix)
	if !ok {
		return nil
	}
	var stored consumer
	err := json.Unmarshal(e.Data, &stored)
	c.consumers[name] = stored
	return err
}

// readConsumers updates the consumers, so that a restore does not repeat all the work since the snapshot.
func (c *streamCopy) readConsumers(ctx context.Context, stream *jetstream.StreamInfo) error {
	if stream.State.Consumers == 0 && len(c.consumers) == 0 {
		return nil
	}
	all, err := read.Consumers(ctx, c.nc, c.name)
	if err != nil {
		return err
	}
	current := map[string]consumer{}
	for _, info := range all {
		info.Config.Name = info.Name
		stored, ok := c.consumers[info.Name]
		if !ok {
			if stored.Config, err = json.Marshal(info.Config); err != nil {
				return err
			}
		}
		stored.State = stored.State.advance(info)
		current[info.Name] = stored
	}
	c.consumers = current
	return nil
}

// advance returns the state after what info shows to be acknowledged. It does not say which messages above the ack floor
// are pending, so those are delivered again unless the snapshot knows better.
func (s consumerState) advance(info *jetstream.ConsumerInfo) consumerState {
	done := position{info.AckFloor.Consumer, info.AckFloor.Stream}
	if info.NumAckPending == 0 {
		done = position{info.Delivered.Consumer, info.Delivered.Stream}
	}
	if done.Stream < s.Delivered.Stream {
		return s
	}
	return consumerState{Delivered: done, AckFloor: done}
}

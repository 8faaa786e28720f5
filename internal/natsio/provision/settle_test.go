package provision

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// The free storage is not measured for streams with a placement, nor if NATS has more servers than replicas.
func TestSettledStreamsLeaveStorageThatWasNotMeasured(t *testing.T) {
	const storage, first, target = 400 << 20, 8 << 20, 128 << 20
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t, func(o *server.Options) { o.JetStreamMaxMemory = storage }).Dial(t)
		js, _ := jetstream.New(nc)
		o := Options{Cluster: "shop"}
		for _, s := range listFixedStreams() {
			c := Config(o.Cluster, s, jetstream.StreamConfig{})
			c.Storage, c.Placement = jetstream.MemoryStorage, &jetstream.Placement{Tags: []string{"ssd"}}
			c.Metadata = map[string]string{}
			setAutomaticSize(&c, first, target)
			if _, err := js.CreateStream(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}

		if err := Ensure(t.Context(), nc, o, Config(o.Cluster, wire.Later, jetstream.StreamConfig{})); err != nil {
			t.Fatal(err)
		}

		var reserved int64
		for _, s := range listFixedStreams() {
			c := info(t, nc, o.Cluster.Stream(s)).Config
			reserved += c.MaxBytes
			if c.MaxBytes <= first || automaticTarget(c) != 0 {
				t.Errorf("%s has %d bytes and the metadata %v, want a larger and final size", s, c.MaxBytes, c.Metadata)
			}
		}
		if reserved > storage/2 {
			t.Errorf("the streams reserve %d of %d bytes, want at most half", reserved, storage)
		}
	})
}

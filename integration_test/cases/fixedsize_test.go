package cases_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// leastFixedSize is about twice the first size of a stream that grows.
const leastFixedSize = crampedStorage / 25

var fixedStreams = []wire.Stream{wire.Events, wire.Topics, wire.Waits, wire.Later}

// bulletinBulk has no handler, as is usual for events and topics.
type bulletinBulk bulk

func (bulletinBulk) Kind() string { return "bulk.bulletin" }

// writeToFixedStreams stores one large message in each of fixedStreams.
func writeToFixedStreams(t *testing.T, n *cluster.Node, i int) {
	ctx := t.Context()
	check(t, n.Publish(ctx, bulletinBulk(newBulk())))
	check(t, n.Send(ctx, cluster.Topic("news"), bulletinBulk(newBulk())))
	check(t, n.Send(ctx, cluster.Any(), newBulk(), cluster.After(time.Hour)))
	check(t, jobs.Start(ctx, n, fmt.Sprint("job-", i), cluster.Any(), sleepingBulk(newBulk())))
	time.Sleep(time.Second) // The job begins to sleep.
}

func (s *crampedServer) readConfig(stream wire.Stream) jetstream.StreamConfig {
	found, err := s.js.Stream(s.t.Context(), wire.Cluster("shop").Stream(stream))
	check(s.t, err)
	return found.CachedInfo().Config
}

// shrinkToAutomaticSize makes a stream look as if release f2933be1 had created it with 8 MiB, and then gives it a size.
func (s *crampedServer) shrinkToAutomaticSize(stream wire.Stream, size int64) {
	config := s.readConfig(stream)
	config.MaxBytes = size
	config.Metadata[wire.MetadataAutomaticSize] = fmt.Sprintf("%d/%d", 8<<20, 128<<20)
	check(s.t, errorOf(s.js.UpdateStream(s.t.Context(), config)))
}

func TestEvictingStreamsKeepTheirFirstSize(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		n := s.join(s.NewLink("a"), cluster.Config{})
		writeToFixedStreams(t, n, 0)

		first := map[wire.Stream]int64{}
		for _, stream := range fixedStreams {
			c := s.readConfig(stream)
			first[stream] = c.MaxBytes
			if c.MaxBytes < leastFixedSize || c.Metadata[wire.MetadataAutomaticSize] != "" {
				t.Errorf("%s has %d bytes and the metadata %v, want at least %d and no automatic size",
					stream, c.MaxBytes, c.Metadata, leastFixedSize)
			}
		}

		for range first[wire.Topics]/bulkBytes + 10 {
			check(t, n.Send(t.Context(), cluster.Topic("news"), bulletinBulk(newBulk())))
		}
		if got := s.readConfig(wire.Topics).MaxBytes; got != first[wire.Topics] {
			t.Errorf("the full stream of topics has %d bytes, want %d", got, first[wire.Topics])
		}
	})
}

func TestEvictingStreamsThatHaveStartedSmallAreEnlargedOnce(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		writeToFixedStreams(t, s.join(s.NewLink("creator"), cluster.Config{}), 0)
		for _, stream := range fixedStreams {
			s.shrinkToAutomaticSize(stream, 8<<20)
		}

		s.join(s.NewLink("gateway"), cluster.Config{NoProvision: true})
		if got := s.readConfig(wire.Later).MaxBytes; got != 8<<20 {
			t.Errorf("a node with NoProvision has set %d bytes", got)
		}

		n := s.join(s.NewLink("updated"), cluster.Config{})
		settled := map[wire.Stream]int64{}
		for _, stream := range fixedStreams {
			c := s.readConfig(stream)
			settled[stream] = c.MaxBytes
			if c.MaxBytes < leastFixedSize || c.Metadata[wire.MetadataAutomaticSize] != "" {
				t.Errorf("%s has %d bytes and the metadata %v, want at least %d and no automatic size",
					stream, c.MaxBytes, c.Metadata, leastFixedSize)
			}
			if s.describe(n, stream.ShortName()).Bytes < bulkBytes {
				t.Errorf("%s has lost its message", stream)
			}
		}

		check(t, s.js.DeleteStream(t.Context(), "TAKEN"))
		s.join(s.NewLink("next"), cluster.Config{})
		for stream, want := range settled {
			if got := s.readConfig(stream).MaxBytes; got != want {
				t.Errorf("the next node has changed %s from %d to %d bytes", stream, want, got)
			}
		}
	})
}

func TestChosenSizesOfEvictingStreamsStay(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		n := s.join(s.NewLink("creator"), cluster.Config{})
		writeToFixedStreams(t, n, 0)

		s.shrinkToAutomaticSize(wire.Topics, 9<<20) // That is what `nats stream edit` leaves.
		s.shrinkToAutomaticSize(wire.Events, 8<<20)
		check(t, errorOf(n.Streams().Update(t.Context(), "events", cluster.StreamLimits{MaxBytes: 8 << 20})))

		s.join(s.NewLink("updated"), cluster.Config{})
		for stream, want := range map[wire.Stream]int64{wire.Topics: 9 << 20, wire.Events: 8 << 20} {
			if got := s.readConfig(stream).MaxBytes; got != want {
				t.Errorf("%s has %d bytes, want %d", stream, got, want)
			}
		}
	})
}

package embedded

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natstest"
)

// beginStart starts a server that cannot become ready, and keeps it running until abort is called.
func beginStart(t *testing.T, cfg Config) (abort func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	starting.Go(func() {
		if s, err := Start(ctx, cfg); err == nil {
			t.Error("Start() = nil, want it to wait for the missing server")
			closeAll(s)
		}
	})
	t.Cleanup(starting.Wait)
	return func() {
		cancel()
		starting.Wait()
	}
}

func TestRestartDuringARefillKeepsTheCompleteGroups(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	// S is on s0, s1 and s2. STUCK is on s0 and s3, so s0 cannot finish its refill while s3 is down.
	cfgs := replaceableConfigs(t, 5)
	for n, size := range []int64{100, 3, 3, 50, 1} {
		cfgs[n].MaxStore = size * tinyStore
	}
	servers := startAll(t, cfgs)
	js := jetStream(t, servers[1].Conn())
	for _, config := range []jetstream.StreamConfig{
		{Name: "STUCK", Replicas: 2, MaxBytes: 49 * tinyStore},
		{Name: "S", Replicas: 3, MaxBytes: 2 * tinyStore},
	} {
		natstest.Eventually(t, "the stream exists", func() bool {
			_, err := js.CreateStream(within(t, 2*time.Second), config)
			return err == nil
		})
		time.Sleep(2 * time.Second) // The servers report their reservations to the leader with a delay.
	}
	acceptsMessage := func() bool {
		_, err := js.Publish(within(t, time.Second), "S", nil)
		return err == nil
	}
	natstest.Eventually(t, "S accepts a message", acceptsMessage)
	streams := must(servers[0].inst.ListStreams(server.JSzOptions{RaftGroups: true}))
	isRecorded := func(stream string) bool {
		intact, _ := filestore.New(storeOf(cfgs[0])).ReadRefill()
		return slices.Contains(intact, streams[stream].RaftGroup)
	}

	closeAll(servers[3])
	destroy(servers[0])
	abort := beginStart(t, cfgs[0])
	natstest.Eventually(t, "S is recorded as refilled", func() bool { return isRecorded("S") })
	abort()
	if isRecorded("STUCK") {
		natstest.Violationf(t, "STUCK is recorded as refilled, want it to wait for its other replica")
	}

	closeAll(servers[2])
	time.Sleep(22 * time.Second) // A leader without a quorum steps down.
	beginStart(t, cfgs[0])
	natstest.Eventually(t, "the two complete replicas of S accept a message", acceptsMessage)
}

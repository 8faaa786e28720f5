package cases_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

type (
	idleJob   struct{}
	idleEvent struct{}
)

func (idleJob) Kind() string   { return "idle.job" }
func (idleEvent) Kind() string { return "idle.event" }

// readLastSequences returns the last sequence of each stream.
func (s site) readLastSequences(js jetstream.JetStream) map[string]uint64 {
	last, streams := map[string]uint64{}, js.ListStreams(s.Context())
	for info := range streams.Info() {
		last[info.Config.Name] = info.State.LastSeq
	}
	s.check(streams.Err())
	return last
}

// Package queue pins the pull requests of idle nodes, which only a NATS cluster writes to its disks.
func TestIdleClusterWritesOnlyHeartbeats(t *testing.T) {
	const nodes, period, heartbeatInterval = 2, 70 * time.Second, 10 * time.Second
	runSite(t, func(s site) {
		var js jetstream.JetStream
		for i := range nodes {
			n := s.newNode(fmt.Sprint("n", i))
			jobs.Handle(n, func(context.Context, *cluster.Msg[idleJob]) (int, error) { return 0, nil })
			cluster.Subscribe(n, "group", func(context.Context, *cluster.Msg[idleEvent]) error { return nil })
			s.check(cluster.Spread(n, "tasks", func(ctx context.Context, _ string, _ cluster.Term) error {
				<-ctx.Done()
				return nil
			}).Set([]string{"a", "b", "c"}))
			s.check(n.Join(s.ctx))
			js, _ = jetstream.New(n.Conn()) // Only options can make it fail.
		}
		time.Sleep(15 * time.Second) // The time is fake, and the start is over by then.
		before := s.readLastSequences(js)
		time.Sleep(period) // The time is fake.
		for stream, last := range s.readLastSequences(js) {
			var limit uint64
			if stream == wire.Cluster("test").Stream(wire.Heartbeats) {
				limit = nodes * uint64(period/heartbeatInterval+1)
			}
			if writes := last - before[stream]; writes > limit {
				s.Errorf("%s has %d writes in %v, want at most %d", stream, writes, period, limit)
			}
		}
	})
}

func TestNodeOfALargeClusterChecksNATSLessOften(t *testing.T) {
	const period = 2 * time.Minute
	runSite(t, func(s site) {
		n := s.newNode("n")
		s.check(n.Join(s.ctx))
		var checks atomic.Int32
		_, err := s.server.Conn().Subscribe("catga.test.work.>", func(*nats.Msg) { checks.Add(1) })
		s.check(err)

		time.Sleep(period) // The time is fake.
		small := checks.Swap(0)
		natsio.PacerOf(n.Conn()).SetMembers(t, 150)
		time.Sleep(period) // The time is fake.
		s.Logf("%d checks alone, and %d among 150", small, checks.Load())
		if large := checks.Load(); large == 0 || large > small/2 {
			s.Errorf("one of 150 nodes has made %d checks, want some, and at most half of %d", large, small)
		}
	})
}

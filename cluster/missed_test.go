package cluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// serve runs a process of the node "cache" for a while, and checks how often it is told of missed broadcasts.
func (f *fleet) serve(d time.Duration, wantNotices int) {
	f.Helper()
	p := f.join("cache")
	f.pass(d)
	f.must(p.Leave(f.Context()))
	if got := p.notices.Count("missed"); got != wantNotices {
		f.Errorf("got %d calls of OnMissedBroadcasts, want %d", got, wantNotices)
	}
}

func (f *fleet) restartServer() {
	f.must(f.server.Stop())
	f.must(f.server.Resume(f.Context()))
	f.pass(5 * time.Second)
}

func (f *fleet) expireBroadcastsAfter(maxAge time.Duration) {
	f.editStream(wire.Fanout, func(config *jetstream.StreamConfig) { config.MaxAge = maxAge })
}

func (f *fleet) deleteBroadcastConsumer(id string) {
	js, _ := jetstream.New(f.server.Conn())
	f.must(js.DeleteConsumer(f.Context(), wire.Cluster("shop").Stream(wire.Fanout), wire.ClassicNaming.NodeConsumer(id)))
}

// trapCreation sets a trap for the next request of a node that creates or updates its broadcast consumer.
func (f *fleet) trapCreation(p *pod, effect testbed.Effect, onStrike func()) {
	f.server.SetTrap(testbed.Trap{
		Link: p.link, Effect: effect,
		Match:    func(m testbed.Publish) bool { return strings.Contains(m.Subject, "CONSUMER.CREATE.catga_shop_FANOUT") },
		OnStrike: func(*testbed.Link, testbed.Publish) { onStrike() },
	})
}

func TestRestartsReportNoMissedBroadcasts(t *testing.T) {
	natstest.Heavy(t)
	runFleetOn(t, testbed.Config{Dir: t.TempDir()}, func(f *fleet) {
		f.expireBroadcastsAfter(2 * time.Minute)
		f.serve(10*time.Second, 1)
		f.restartServer()

		// The consumer becomes older than the age limit, and has never acknowledged anything.
		f.serve(3*time.Minute, 0)
		f.serve(10*time.Second, 0)
		f.restartServer()

		p := f.join("cache")
		f.restartServer()
		f.pass(20 * time.Second)
		p.notices.Want(f, "")
	})
}

func TestConsumerWithoutCheckpointReportsNoMissedBroadcasts(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		f.serve(time.Second, 1)

		js, _ := jetstream.New(f.server.Conn())
		stream := wire.Cluster("shop").Stream(wire.Fanout)
		consumer, err := js.Consumer(f.Context(), stream, wire.ClassicNaming.NodeConsumer("cache"))
		f.must(err)
		config := consumer.CachedInfo().Config
		config.Metadata = nil // An older release updates the consumer like this.
		_, err = js.UpdateConsumer(f.Context(), stream, config)
		f.must(err)

		f.serve(10*time.Second, 0)
	})
}

func TestMissedNoticeSurvives(t *testing.T) {
	natstest.Heavy(t)
	causes := map[string]func(*fleet){
		"deletion": func(f *fleet) { f.deleteBroadcastConsumer("cache") },
		"expiry":   func(f *fleet) { f.pass(3 * time.Minute) },
	}
	interruptions := map[string]func(*fleet){
		"failed Join": func(f *fleet) {
			p := f.newPod("cache")
			ctx, cancel := context.WithCancel(f.Context())
			defer cancel()
			f.trapCreation(p, testbed.LoseReply, cancel)
			if p.Join(ctx) == nil {
				f.Fatal("Join() = nil, want the error of its context")
			}
		},
		"short-lived process": func(f *fleet) {
			p := f.join("cache")
			f.send(cluster.All(), "fresh")
			f.pass(100 * time.Millisecond)
			f.must(p.Leave(f.Context()))
			p.notices.Want(f, "")
		},
	}
	for cause, miss := range causes {
		for interruption, interrupt := range interruptions {
			t.Run(cause+"/"+interruption, func(t *testing.T) {
				runFleet(t, func(f *fleet) {
					f.expireBroadcastsAfter(2 * time.Minute)
					f.serve(time.Second, 1)
					f.send(cluster.All(), "lost")
					miss(f)

					interrupt(f)
					f.serve(20*time.Second, 1)
					f.serve(20*time.Second, 0)
				})
			})
		}
	}
}

func TestMissedNoticeIsNotRepeatedWhileItsCheckpointFails(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		p := f.join("cache")
		f.trapCreation(p, testbed.LoseRequest, func() {})
		f.pass(20 * time.Second)
		f.must(p.Leave(f.Context()))
		p.notices.Want(f, "missed")

		f.serve(10*time.Second, 0)
	})
}

func TestRunningNodeReportsTheLossOfItsConsumer(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		p := f.join("")
		f.pass(time.Second)
		f.trapCreation(p, testbed.LoseReply, func() {})
		f.deleteBroadcastConsumer(p.ID())
		f.pass(30 * time.Second)
		p.notices.Want(f, "missed")
	})
}

package queue_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

// A node dies with the server that led its consumer, so the election and the death each cause a release.
func TestElectionDoesNotDelayRelease(t *testing.T) {
	for name, sinceElection := range map[string]time.Duration{
		"its release is almost due":        400 * time.Millisecond,
		"its release is collecting claims": 550 * time.Millisecond,
	} {
		t.Run(name, func(t *testing.T) {
			inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
				var ran runs
				k := ran.kind()
				k.Name = "k"
				q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(k)}})
				defer func() { _ = q.Close() }()
				l.check(q.Prepare(t.Context()))
				send(t, q, msgstore.Any, "lost")
				stream, consumer := q.Stream(msgstore.Work), q.Naming.WorkConsumer("k")
				must(must(l.js.Consumer(t.Context(), stream, consumer)).Next())
				l.check(q.Start(t.Context()))
				time.Sleep(2 * time.Second) // A new process defers its first release.

				l.check(q.NC.Publish("$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED."+stream+"."+consumer, nil))
				time.Sleep(sinceElection) // The election causes a release after 500 ms.
				l.check(q.Release(t.Context(), "k"))
				time.Sleep(450 * time.Millisecond) // The shortened deadline passes.
				if n := ran.of("lost"); n != 1 {
					t.Errorf("the message has run %d times", n)
				}
			})
		})
	}
}

// The message of a lost node waits for a free slot while others are handled and purged, and then runs immediately.
func TestReleaseWhileAllPlacesAreBusy(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		finish := make(chan struct{})
		q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(blockingKind(&ran, finish))}})
		defer func() { _ = q.Close() }()
		l.check(q.Prepare(t.Context()))
		send(t, q, msgstore.Any, "lost")
		must(must(l.js.Consumer(t.Context(), q.Stream(msgstore.Work), q.Naming.WorkConsumer("k"))).Next())
		l.check(q.Start(t.Context()))

		for i := range 40 {
			send(t, q, msgstore.Any, fmt.Sprint(i))
		}
		natstest.Eventually(t, "all slots are busy", func() bool { return ran.len() == 16 })
		finish <- struct{}{} // From now on, there is something to purge.
		natstest.Eventually(t, "the slot is busy again", func() bool { return ran.len() == 17 })

		l.check(q.Release(t.Context(), "k"))
		time.Sleep(2 * time.Second) // The shortened deadline passes while the handlers are busy.
		close(finish)
		time.Sleep(100 * time.Millisecond) // This is far less than the ack deadline.
		if n := ran.of("lost"); n != 1 {
			t.Errorf("the message has run %d times, want once", n)
		}
	})
}

func TestStartOutlastsAConsumerThatIsNotFound(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		k := ran.kind()
		k.Name = "k"
		q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(k)}})
		defer func() { _ = q.Close() }()
		l.check(q.Prepare(t.Context()))
		l.check(l.js.DeleteConsumer(t.Context(), q.Stream(msgstore.Mail), q.Naming.NodeConsumer(q.Node)))
		l.check(q.Start(t.Context()))
		l.check(q.Check(t.Context()))
	})
}

// A new consumer leader knows nothing of naks that its predecessor had not replicated. Extending the deadline stands for that.
func TestLostReleaseOfMailIsRepeated(t *testing.T) {
	inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
		var ran runs
		k := ran.kind()
		k.Name = "k"
		q := newQueue(l.openStore(), queue.Config{Kinds: map[string]*handler.Runner{"k": handler.New(k)}})
		defer func() { _ = q.Close() }()
		l.check(q.Prepare(t.Context()))
		send(t, q, msgstore.All, "lost")
		lost := must(must(l.js.Consumer(t.Context(), q.Stream(msgstore.Fanout), q.Naming.NodeConsumer("a"))).Next())

		l.check(q.Start(t.Context()))
		l.check(lost.InProgress())
		time.Sleep(8 * time.Second) // This is half of the ack deadline.
		if n := ran.of("lost"); n != 1 {
			t.Errorf("the broadcast has run %d times 8 s after the start, want once", n)
		}
	})
}

// NATS serves the pull request of a dead process for as long as it sees interest in the inbox, which a subscriber to a
// wildcard, a gateway or a route that has not timed out can keep up.
func TestPredecessorsPullDoesNotDelayMail(t *testing.T) {
	for name, c := range map[string]struct {
		to     msgstore.Target
		stream string
	}{
		"mail":      {msgstore.Node("a"), msgstore.Mail},
		"broadcast": {msgstore.All, msgstore.Fanout},
	} {
		for _, leaseLeft := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprint(name, "/lease=", leaseLeft), func(t *testing.T) {
				inScheduleLab(t, func(t *testing.T, l *scheduleLab) {
					lease, cancel := context.WithTimeout(t.Context(), leaseLeft)
					defer cancel()

					var ran runs
					k := ran.kind()
					k.Name = "k"
					q := newQueue(l.openStore(), queue.Config{
						Kinds:          map[string]*handler.Runner{"k": handler.New(k)},
						HasPredecessor: func() (bool, <-chan struct{}) { return lease.Err() == nil, lease.Done() },
					})
					defer func() { _ = q.Close() }()
					l.check(q.Prepare(t.Context()))

					predecessor := must(l.js.Consumer(t.Context(), q.Stream(c.stream), q.Naming.NodeConsumer("a")))
					must(predecessor.Fetch(64, jetstream.FetchMaxWait(4*time.Second)))
					synctest.Wait() // Fetch does not wait for the server to accept the request.
					send(t, q, c.to, "before")
					l.check(q.Start(t.Context()))
					time.Sleep(2 * time.Second) // The first release has taken effect.
					send(t, q, c.to, "after 1", "after 2")

					time.Sleep(6 * time.Second) // In all, this is half of the ack deadline.
					for _, id := range []string{"before", "after 1", "after 2"} {
						if n := ran.of(id); n != 1 {
							t.Errorf("%q has run %d times 8 s after the start, want once", id, n)
						}
					}
				})
			})
		}
	}
}

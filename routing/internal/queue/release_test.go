package queue_test

import (
	"fmt"
	"testing"
	"time"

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

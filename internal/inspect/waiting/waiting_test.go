package waiting

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

func TestCountsAgreeWithListings(t *testing.T) {
	due := time.Unix(1000, 0)
	for _, c := range []struct {
		entry Entry
		want  stats.QueuedState
	}{
		{Entry{Seq: 1}, stats.QueuedReady},
		{Entry{Seq: 1, Failures: 2}, stats.QueuedReady},
		{Entry{Seq: 1, Due: due}, stats.QueuedDelayed},
		{Entry{Seq: 1, Failures: 2, Due: due}, stats.QueuedRetrying},
		{Entry{Seq: 1, Failures: 2, Due: due, Assigned: true}, stats.QueuedReady}, // It was assigned after the last checkpoint.
	} {
		var tally Tally
		tally.Add(Message{Entry: c.entry})
		counts := map[stats.QueuedState]int{
			stats.QueuedReady: tally.Ready.Plus(tally.Assigned).Messages, stats.QueuedDelayed: tally.Delayed, stats.QueuedRetrying: tally.Retrying,
		}
		for state, n := range counts {
			q := Query{State: state}
			if listed := q.Matches("kind", "key", c.entry); listed != (state == c.want) || listed != (n == 1) {
				t.Errorf("%+v as %s: listed %t and counted %d, but it is %s", c.entry, state, listed, n, c.want)
			}
		}
	}
}

func TestInLater(t *testing.T) {
	const names = wire.Cluster("shop")
	work, copied := wire.AnyNode.Destination("pay"), names.Subject(wire.Delayed, "WORK.1.x")
	for name, c := range map[string]struct {
		subject, destination, failures, deliveries string
		want                                       stats.QueuedState // empty if it waits for no handler
		assigned                                   bool
	}{
		"delayed":     {names.Subject(wire.Delayed, "a.b"), work, "", "", stats.QueuedDelayed, false},
		"snoozed":     {copied, work, "0", "0", stats.QueuedDelayed, false},
		"retry":       {copied, work, "2", "0", stats.QueuedRetrying, false},
		"backup":      {copied + ".owner", work, "2", "1", stats.QueuedReady, true},
		"blocked":     {names.Subject(wire.Delayed, wire.BlockedName("LATER.1.x")), work, "2", "1", stats.QueuedReady, false},
		"dead letter": {copied, wire.DeadLetter.Relative("pay"), "2", "0", "", false},
		"schedule":    {names.ScheduleSubject("once"), work, "", "", "", false},
	} {
		m, ok := InLater(names, read.Message{Subject: c.subject, Header: nats.Header{
			wire.HeaderSchedule:       {wire.ScheduleAtPrefix + "2030-01-01T00:00:00Z"},
			wire.HeaderScheduleTarget: {names.Subject(wire.Due, c.destination)},
			wire.HeaderFailures:       {c.failures},
			wire.HeaderDeliveries:     {c.deliveries},
		}})
		if ok != (c.want != "") || ok && (m.State() != c.want || m.Assigned != c.assigned || m.Kind != "pay") {
			t.Errorf("%s: got %+v and %t, want the state %q", name, m, ok, c.want)
		}
	}
}

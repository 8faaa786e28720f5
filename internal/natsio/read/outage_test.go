package read

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/natstest"
)

func TestPollsBackOffUntilALeaderAnswers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		d := LossDetectorOf(nc)
		d.Pacer().SetElectionTimeout(time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for name, ctx := range map[string]context.Context{"plain": ctx, "urgent": Urgently(ctx)} {
			id := d.Add(Request{Conn: nc, Context: ctx, Abort: cancel, Name: name, InfoSubjectOf: identity})
			defer d.Remove(id)
		}

		expectPolls := func(step, subject string, least, most int) {
			t.Helper()
			polls, err := nc.SubscribeSync(subject)
			must(t, err)
			time.Sleep(3 * time.Second) // This is the measured period.
			if got, _, _ := polls.Pending(); got < least || got > most {
				t.Errorf("%s: got %d polls for the %s request, want %d to %d", step, got, subject, least, most)
			}
		}
		expectPolls("failover", "plain", 14, 16)
		expectPolls("outage", "urgent", 14, 16)
		expectPolls("outage", "plain", 1, 2)
		d.recordLeader(replicas.Group{FromLeader: true}, time.Now())
		expectPolls("after the outage", "plain", 14, 16)
	})
}

func TestRetriesOfNoLeaderBackOff(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		natsio.PacerOf(nc).SetElectionTimeout(time.Second)
		countAttempts := func(period time.Duration) (attempts int) {
			ctx, cancel := context.WithTimeout(t.Context(), period)
			defer cancel()
			_ = natsio.Retry(ctx, nil, func(ctx context.Context) error {
				return ConfirmMissing(ctx, nc, "S", func() error {
					attempts++
					return &jetstream.APIError{Code: 503, ErrorCode: codeNoLeader}
				})
			})
			return attempts
		}

		if got := countAttempts(3 * time.Second); got < 60 {
			t.Errorf("got %d attempts in a failover of 3 s, want at least 60", got)
		}
		if got := countAttempts(20 * time.Second); got > 30 {
			t.Errorf("got %d attempts in the next 20 s, want at most 30", got)
		}
		if got := countAttempts(time.Millisecond); got != 1 {
			t.Errorf("a new call made %d attempts in its first millisecond, want 1", got)
		}
	})
}

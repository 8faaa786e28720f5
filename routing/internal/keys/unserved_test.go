package keys

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/deadletters"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestLanesOfAnUnknownKindExpire(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		l := newLab(t)
		n := l.join(t, "a", nil)
		sender, err := msgstore.Open(t.Context(), n.nc, msgstore.Config{Cluster: "test", Node: "a", Streams: l.options, Lanes: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"old", "young"} {
			time.Sleep(time.Second) // The messages differ in age.
			m := msgstore.Message{To: msgstore.Lane, Kind: "gone", ID: id, Header: nats.Header{msgstore.HeaderLane: {"x"}}}
			if err := sender.Send(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		expiry, longAgo := time.Now().Add(-time.Second/2), time.Now().Add(-time.Hour)
		// Only the last of these pauses is over for long enough.
		for _, s := range []flow.State{{PausedMessages: 2, PausedUntil: longAgo}, {PausedUntil: time.Now()}, {PausedUntil: longAgo}} {
			if left, err := n.countLanes(t.Context(), nil); left["gone"].Messages != 2 || err != nil {
				t.Fatalf("despite a pause, only %v are left: %v", left, err)
			}
			_, err := n.nc.Request(n.lanesOf("gone").checkpointSubject(0), encodeJSON(checkpoint{Lanes: s}), time.Second)
			if err := errors.Join(err, n.drainLanes(t.Context(), "gone", expiry)); err != nil {
				t.Fatal(err)
			}
		}
		var dead []string
		for letter, err := range sender.DeadLetters().Find(t.Context(), deadletters.Filter{}) {
			if err != nil {
				t.Fatal(err)
			}
			dead = append(dead, letter.ID, letter.Header.Get(msgstore.HeaderLane))
		}
		left, err := n.countLanes(t.Context(), nil)
		if !slices.Equal(dead, []string{"old", "x"}) || left["gone"].Messages != 1 || err != nil {
			t.Errorf("the dead letters are %v, and %v are left: %v", dead, left, err)
		}
	})
}

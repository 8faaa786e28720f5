package queue_test

import (
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func TestDelayAndCancel(t *testing.T) {
	t.Parallel()
	var ran runs
	q := join(t, natstest.Start(t).URL(), "a", ran.kind())
	delay := func(to msgstore.Target, id string, d time.Duration) {
		t.Helper()
		if err := q.Send(t.Context(), msgstore.Message{To: to, Kind: "k", ID: id, After: d}); err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now()
	delay(msgstore.Any, "any", 500*time.Millisecond)
	delay(msgstore.Node("a"), "node", 500*time.Millisecond)
	delay(msgstore.All, "all", 500*time.Millisecond)
	delay(msgstore.Any, "cancelled", 500*time.Millisecond)
	delay(msgstore.Any, "moved", time.Hour)
	delay(msgstore.Any, "moved", 500*time.Millisecond)
	err := q.Cancel(t.Context(), "cancelled")
	if took := time.Since(start); took >= 500*time.Millisecond {
		natstest.SetupFailedf(t, "Cancel returned after %v, when the message may have been due", took)
	}
	if err != nil {
		t.Error(err)
	}
	if err := q.Cancel(t.Context(), "cancelled"); !errors.Is(err, outcome.ErrNotDelayed) {
		t.Errorf("%v", err)
	}
	natstest.Eventually(t, "four are handled", func() bool { return ran.len() == 4 })
	if d := time.Since(start); d < 500*time.Millisecond || ran.of("cancelled") != 0 {
		t.Errorf("after %v: %v", d, ran.n)
	}
	delay(msgstore.Any, "any", time.Nanosecond) // its id is free again
	natstest.Eventually(t, "it is handled again", func() bool { return ran.of("any") == 2 })
	if err := q.Send(t.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", ID: "past", At: time.Now().Add(-time.Hour)}); err != nil {
		t.Error(err)
	}
	natstest.Eventually(t, "a message that is late is handled now", func() bool { return ran.of("past") == 1 })
}

package groups

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

// The checkpoint during the takeover and the queues after it must agree, or a later checkpoint would lose the result.
func TestHandoverReachesTheCheckpointAndTheQueues(t *testing.T) {
	d, s, _ := newOfflineDispatcher()
	s.start = &groupstate.Position{ID: "p", Active: true}
	d.saved = &groupstate.Checkpoint{Term: 2, Positions: map[string]*groupstate.Position{s.kind: s.start}}
	d.lastAtStart = 4

	runs := []groupstate.Run{
		{Seq: 1, Key: "a", Done: true},
		{Seq: 2, Key: "b", Failures: 3},
		{Seq: 4, Done: true},
	}
	for i := range runs {
		r := &runs[i]
		r.Kind = s.kind
		r.Position = "p"
		r.Term = 1
		r.Reported = 2
		r.Fence = r.Seq
		r.Time = int64(r.Seq)
	}
	d.acceptHandover(runs)

	during := &groupstate.Checkpoint{Term: 2, Positions: map[string]*groupstate.Position{s.kind: s.start}}
	d.handovers.addTo(during, 1<<10)

	for i, key := range []string{"a", "b", "a", ""} {
		d.cursor = uint64(i + 1)
		d.add(s, &read.Message{Seq: d.cursor, Time: time.Unix(0, int64(d.cursor))}, key)
	}
	d.dequeueHandovers()
	after := &groupstate.Checkpoint{Positions: d.snapshot(d.cursor, maxMarks)}

	unfinished := groupstate.Run{Kind: s.kind, Position: "p", Seq: 3, Key: "a", Done: true}
	for name, c := range map[string]*groupstate.Checkpoint{"during": during, "after": after} {
		for _, r := range runs {
			if !c.Covers(r) {
				t.Errorf("%s the takeover, the checkpoint lacks the result of event %d", name, r.Seq)
			}
		}
		if c.Covers(unfinished) {
			t.Errorf("%s the takeover, the checkpoint counts the waiting event as done", name)
		}
	}
}

func TestHandoversKeepOnlyWhatNobodyElseCollects(t *testing.T) {
	for name, c := range map[string]struct {
		term               uint64
		position           string
		at                 uint64
		isActive, caughtUp bool
		want               bool
	}{
		"during the takeover":       {term: 1, position: "p", isActive: true, want: true},
		"an inactive subscription":  {term: 1, position: "p", caughtUp: true, want: true},
		"after the takeover":        {term: 1, position: "p", isActive: true, caughtUp: true},
		"this term's assignment":    {term: 2, position: "p", isActive: true},
		"a position that was reset": {term: 1, position: "old", isActive: true},
		"a stored result":           {term: 1, position: "p", at: 1, isActive: true},
	} {
		saved := &groupstate.Checkpoint{Term: 2, Positions: map[string]*groupstate.Position{"k": {ID: "p", At: c.at, Active: c.isActive}}}
		run := groupstate.Run{Kind: "k", Position: c.position, Term: c.term, Reported: 2, Seq: 1, Done: true}

		var h handovers
		if got := h.accept(run, saved, c.caughtUp); got != c.want || h.areMissingFrom(saved) != c.want {
			t.Errorf("%s: accept() = %t and areMissingFrom() = %t, want %t", name, got, h.areMissingFrom(saved), c.want)
		}
		if taken := h.take("other"); taken != nil {
			t.Errorf("%s: another subscription takes %v, want nothing", name, taken)
		}
		if taken := h.take("k"); (len(taken) == 1) != c.want || h.areMissingFrom(saved) {
			t.Errorf("%s: take() = %v and leaves %v, want it to take all that was accepted", name, taken, h.runs)
		}
	}
}

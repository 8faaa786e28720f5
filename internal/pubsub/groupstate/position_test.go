package groupstate

import "testing"

func TestRewindAndSkipMoveOneWay(t *testing.T) {
	keys := []string{"", "stuck", "ahead", "other"}
	newPosition := func() *Position {
		return &Position{At: 6, Marks: map[string]Mark{
			"#4": {From: 4, Count: 1}, "#8": {From: 9}, "stuck": {From: 3, Count: 4}, "ahead": {From: 9},
		}}
	}
	isDone := func(p *Position, key string, seq uint64) bool { return seq < p.MarkOf(MarkName(key, seq)).From }
	for to := uint64(1); to <= 11; to++ {
		before, rewound, skipped := newPosition(), newPosition(), newPosition()
		rewound.Rewind(to)
		skipped.Skip(to)
		for _, key := range keys {
			for seq := uint64(1); seq <= 12; seq++ {
				was := isDone(before, key, seq)
				if isDone(rewound, key, seq) != (was && seq < to) || isDone(skipped, key, seq) != (was || seq < to) {
					t.Errorf("to %d: event %d of key %q is wrong: rewound %+v, skipped %+v", to, seq, key, rewound, skipped)
				}
			}
		}
	}
}

// An edit of the checkpoint, such as a skip, keeps the dispatcher from storing its last one. The runs have the rest.
func TestApplyRecoversTheRetryState(t *testing.T) {
	const term = 7
	snoozed := Attempts{Failures: 1, RetryAt: 900, Snoozed: 40}
	for name, c := range map[string]struct {
		stored Attempts
		run    Run
		want   Attempts
	}{
		"a failure":             {Attempts{Failures: 1}, Run{Term: term, Failures: 2}, Attempts{Failures: 2}},
		"an earlier failure":    {Attempts{Failures: 2}, Run{Term: term, Failures: 1}, Attempts{Failures: 2}},
		"a snooze":              {Attempts{Failures: 1}, Run{Term: term, Attempts: snoozed}, snoozed},
		"a snooze that is over": {Attempts{Failures: 1, Snoozed: 40}, Run{Term: term, Attempts: snoozed}, Attempts{Failures: 1, Snoozed: 40}},
		"running at a takeover": {Attempts{}, Run{Term: term - 1, Reported: term, Attempts: snoozed}, snoozed},
		"of an earlier term":    {Attempts{}, Run{Term: term - 1, Attempts: snoozed}, Attempts{}},
	} {
		for _, at := range []uint64{3, 5} { // The event is before or after the position.
			p := &Position{ID: "p", At: at, Marks: map[string]Mark{"key": {From: 5, Count: 1, Attempts: c.stored}}}
			c.run.Kind, c.run.Position, c.run.Seq, c.run.Key = "kind", "p", 5, "key"
			(&Checkpoint{Term: term, Positions: map[string]*Position{"kind": p}}).Apply(c.run)
			if got := p.MarkOf("key").Attempts; got != c.want {
				t.Errorf("%s, at %d: the retry state is %+v, want %+v", name, at, got, c.want)
			}
		}
	}
}

func TestCoversReadsThePositionAndNotTheTerm(t *testing.T) {
	p := &Position{
		ID: "p", At: 6, Newest: 100, Gaps: []Gap{{From: 20, Through: 21}},
		Marks: map[string]Mark{"key": {From: 5, Count: 2, Attempts: Attempts{Failures: 1}}},
	}
	c := &Checkpoint{Term: 7, Positions: map[string]*Position{"kind": p}}
	for name, test := range map[string]struct {
		run  Run
		want bool
	}{
		"before the mark":    {Run{Kind: "kind", Position: "p", Key: "key", Seq: 4, Done: true}, true},
		"at the mark":        {Run{Kind: "kind", Position: "p", Key: "key", Seq: 5, Done: true}, false},
		"after the position": {Run{Kind: "kind", Position: "p", Seq: 7, Done: true}, false},
		"a recorded failure": {Run{Kind: "kind", Position: "p", Key: "key", Seq: 5, Failures: 1}, true},
		"a later failure":    {Run{Kind: "kind", Position: "p", Key: "key", Seq: 5, Failures: 2}, false},
		"dropped":            {Run{Kind: "kind", Position: "p", Seq: 20, Done: true}, true},
		"rewound":            {Run{Kind: "kind", Position: "old", Seq: 7, Done: true}, true},
		"unsubscribed":       {Run{Kind: "other", Position: "p", Seq: 7, Done: true}, true},
	} {
		for _, term := range []uint64{6, 7, 8} {
			test.run.Term = term
			if got := c.Covers(test.run); got != test.want {
				t.Errorf("%s, in term %d: Covers() = %v, want %v", name, term, got, test.want)
			}
		}
	}
}

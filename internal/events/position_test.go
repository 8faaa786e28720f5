package events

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

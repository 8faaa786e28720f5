package topics

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func republish(f *topic, seq, before uint64) {
	f.handleRepublished(&nats.Msg{Header: nats.Header{"Nats-Sequence": {fmt.Sprint(seq)}, "Nats-Last-Sequence": {fmt.Sprint(before)}}})
}

// What a follower at a position gets from memory: messages, nothing, or the advice to read.
func TestMessagesInMemory(t *testing.T) {
	const read, wait = "read", "wait"
	for name, c := range map[string]struct {
		feed [][2]uint64 // numbers, with the one before
		want map[uint64]any
	}{
		"no gap": {
			[][2]uint64{{3, 2}, {7, 3}, {8, 7}},
			map[uint64]any{0: read, 1: read, 2: []uint64{3, 7, 8}, 3: []uint64{7, 8}, 5: []uint64{7, 8}, 8: wait, 9: wait},
		},
		"a gap": {
			[][2]uint64{{3, 2}, {7, 5}},
			map[uint64]any{2: read, 3: read, 4: read, 5: []uint64{7}, 7: wait},
		},
		"repeated by a new leader": {
			[][2]uint64{{3, 2}, {7, 3}, {3, 2}, {7, 3}, {8, 7}},
			map[uint64]any{2: []uint64{3, 7, 8}, 8: wait},
		},
		"the earlier ones were removed": {
			[][2]uint64{{3, 2}, {7, 0}},
			map[uint64]any{0: read, 2: read, 3: read, 7: wait},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTopic("test", "room", 0)
			for _, m := range c.feed {
				republish(f, m[0], m[1])
			}
			for seq, want := range c.want {
				var got any = read
				some, changed := f.cachedAfter(&position{seq: seq})
				switch {
				case len(some) > 0:
					var all []uint64
					for _, m := range some {
						all = append(all, m.Seq)
					}
					got = all
				case changed != nil:
					got = wait
				}
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("after %d: %v, want %v", seq, got, want)
				}
			}
		})
	}
}

func TestMemoryIsLimited(t *testing.T) {
	f := newTopic("test", "room", 0)
	for seq := uint64(2); seq < 2*cacheSize; seq++ {
		republish(f, seq, seq-1)
	}
	if some, _ := f.cachedAfter(&position{seq: f.from}); len(some) != cacheSize {
		t.Errorf("%d messages", len(some))
	}
	if some, changed := f.cachedAfter(&position{seq: f.from - 1}); some != nil || changed != nil {
		t.Error("a follower that is behind must read")
	}
}

// A follower that waited for the next message has missed nothing, unless it was cut off from NATS.
func TestCalm(t *testing.T) {
	f := newTopic("test", "room", 0)
	republish(f, 3, 2)
	behind, waits := position{seq: 2}, position{seq: 3}
	f.cachedAfter(&behind)
	f.cachedAfter(&waits)
	republish(f, 5, 4)
	if got := []bool{f.missedNothing(behind), f.missedNothing(waits)}; !slices.Equal(got, []bool{false, true}) {
		t.Error(got)
	}
	f.lastContact = time.Now().Add(-2 * outageThreshold)
	republish(f, 9, 8)
	if f.missedNothing(waits) {
		t.Error("calm after minutes without NATS")
	}
}

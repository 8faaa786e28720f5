package write

import (
	"testing"
	"time"
)

func TestWhichGroupsAreAtomic(t *testing.T) {
	const ms, us = time.Millisecond, time.Microsecond
	type sample struct{ took, ping time.Duration }
	for name, test := range map[string]struct {
		samples      []sample
		small, large bool // whether 32 and 1,000 messages are atomic
	}{
		"no syncs":                   {samples: []sample{{300 * us, 100 * us}}},
		"no syncs, and a busy spell": {samples: []sample{{300 * us, 100 * us}, {20 * ms, 100 * us}}},
		"no syncs, far away":         {samples: []sample{{20300 * us, 20 * ms}, {20300 * us, 20 * ms}}},
		"a fast disk":                {samples: []sample{{2 * ms, 100 * us}}, large: true},
		"a slow disk":                {samples: []sample{{32 * ms, 100 * us}}, small: true, large: true},
		"a late first ping":          {samples: []sample{{5 * ms, 5 * ms}}, small: true, large: true},
		"a late second ping":         {samples: []sample{{5 * ms, 100 * us}, {5 * ms, 5 * ms}}, small: true, large: true},
	} {
		var s speed
		for _, m := range test.samples {
			s = s.afterGroup(sampleSize, m.took, m.ping, time.Unix(1, 0))
		}

		small, large := s.favorsBatch(sampleSize, bulkWriteTime), s.favorsBatch(batchLimit, bulkWriteTime)
		if small != test.small || large != test.large {
			t.Errorf("%s: small and large groups are atomic: %t, %t, want %t, %t", name, small, large, test.small, test.large)
		}
	}
}

// Hundreds of senders keep a server busy that does not sync, so their own work shows in its time per write.
func TestSendersDoNotQueueForTheirOwnWork(t *testing.T) {
	for perWrite, want := range map[time.Duration]bool{60 * time.Microsecond: false, 140 * time.Microsecond: true} {
		s := speed{perWrite: perWrite, expires: time.Unix(1, 0)}
		if _, got := s.policy(); got != want {
			t.Errorf("writes that take %v may queue: %t, want %t", perWrite, got, want)
		}
	}
}

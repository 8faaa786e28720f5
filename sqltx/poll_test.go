package sqltx

import (
	"testing"
	"time"
)

func TestPollsInTenSeconds(t *testing.T) {
	const ms, never = time.Millisecond, time.Hour
	announced := []byte{0, 0, 0, 7}
	for name, c := range map[string]struct {
		commit, latency time.Duration
		polls           int
	}{
		"prompt commit": {ms, 2 * ms, 12},
		"later commit":  {95 * ms, 10 * ms, 25},
		"slow commit":   {time.Second, 300 * ms, 45},
		"rollback":      {never, 0, 45},
	} {
		var s pollSchedule
		begin := time.Unix(1e9, 0)
		s.recordAnnouncement(announced, begin)
		polls, latency := 0, time.Duration(0)
		for now := begin; now.Sub(begin) < 10*time.Second; now = s.nextPoll() {
			found := map[uint32]bool{}
			if late := now.Sub(begin) - c.commit; late > 0 && latency == 0 {
				found[7] = true
				latency = late
			}
			s.recordPoll(found, now)
			polls++
		}
		if polls > c.polls || latency > c.latency {
			t.Errorf("%s: %d polls and a latency of %v, want at most %d and %v", name, polls, latency, c.polls, c.latency)
		}
	}
}

func TestPollsAreBoundedUnderLoad(t *testing.T) {
	var s pollSchedule
	begin, polls := time.Unix(1e9, 0), 0
	for now := begin; now.Sub(begin) < time.Second; now = s.nextPoll() {
		s.recordPoll(nil, now)
		s.recordAnnouncement(make([]byte, 100*checksumBytes), now)
		polls++
	}
	if polls < 100 || polls > 110 || len(s.expected) > maxAnnouncements {
		t.Errorf("%d polls in a second, and %d expected rows", polls, len(s.expected))
	}
}

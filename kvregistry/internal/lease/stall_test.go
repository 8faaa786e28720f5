package lease

import (
	"testing"
	"time"
)

func TestStallCausesFewWrites(t *testing.T) {
	const seconds = 600
	for _, members := range []int{1, 3, 1000} {
		writes, first := 0, time.Hour
		for rank := range members {
			written := -time.Hour
			for now := time.Duration(0); now < seconds*time.Second; now += 100 * time.Millisecond {
				if IsWriteDue(now, now-written, rank, members) {
					written = now
					first = min(first, now)
					writes++
				}
			}
		}
		if first != 2*time.Second || writes < 2*members || writes > 4*seconds {
			t.Errorf("%d members write %d times in %d s, first after %v", members, writes, seconds, first)
		}
	}
}

package dashboard

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// New dead letters are those that are there and died lately, also if others were replayed or dropped.
func TestNewDeadLetters(t *testing.T) {
	s := newShop(t)
	close(s.free)
	all := s.a.DeadLetters()
	// wait returns the newest of so many dead letters.
	wait := func(count int, after uint64) (last cluster.DeadLetter) {
		natstest.Eventually(t, "dead letters", func() bool {
			found := 0
			for l, err := range all.List(t.Context(), "job") {
				if err != nil {
					t.Fatal(err)
				}
				last = l
				found++
			}
			return found == count && last.Seq > after
		})
		return last
	}
	var d recentDeadLetters
	news := func(now time.Time) int {
		o, err := s.a.Overview(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		n, err := d.refresh(t.Context(), Inspect(s.a).dead(), now, o)
		if err != nil {
			t.Fatal(err)
		}
		return n["job"].Count
	}
	s.send(t, "fail: old")
	old := wait(1, 0)
	later := old.Died.Add(recentPeriod + 1) // the first one is no news any more
	if n := news(later); n != 0 {
		t.Errorf("%d new dead letters, want none", n)
	}
	if err := all.Replay(t.Context(), old.Seq); err != nil {
		t.Fatal(err)
	}
	again := wait(1, old.Seq)
	if n := news(later); n != 1 {
		t.Errorf("after a replay that failed again: %d new dead letters, want 1", n)
	}

	s.send(t, "fail: new")
	last := wait(2, again.Seq)
	later = last.Died.Add(recentPeriod)
	if n := news(later); n != 1 {
		t.Errorf("%d new dead letters, want 1", n)
	}
	if err := all.Drop(t.Context(), last.Seq); err != nil {
		t.Fatal(err)
	}
	if n := news(later); n != 0 {
		t.Errorf("the new one was dropped, and an old one is left: %d new dead letters, want none", n)
	}
}

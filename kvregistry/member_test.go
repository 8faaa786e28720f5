package kvregistry

import (
	"testing"
	"time"
)

func TestUnresponsiveMemberIsUnready(t *testing.T) {
	runSite(t, func(s site) {
		a, b := s.join(Config{Node: "a"}), s.join(Config{Node: "b"})
		var cut time.Time
		for e := range b.Watch(s.t.Context()) {
			switch {
			case e.Kind == Synced:
				cut = time.Now()
				a.link.Cut()
			case e.Kind == Updated && e.Member.Unready:
				if took := time.Since(cut); took > 2*time.Second || e.Member.State != Online {
					s.t.Errorf("after %v, the member is %+v", took, e.Member)
				}
				cut = time.Time{}
				a.link.Heal()
			case e.Kind == Updated && cut.IsZero():
				return // It is ready again.
			case e.Kind != Joined, e.Member.Unready:
				s.t.Fatalf("got the event %v for %+v", e, e.Member)
			}
		}
	})
}

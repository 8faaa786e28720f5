package kvregistry

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/lease"
)

func doNothing(context.Context, *Term) error { return nil }

func (n linkedNode) expectRefusal(t *testing.T) {
	t.Helper()
	begin := time.Now()
	if err := n.TryLock(t.Context(), "name", 1, 0, doNothing); !errors.Is(err, ErrLocked) || time.Since(begin) > time.Second {
		t.Fatalf("TryLock has returned %v after %v", err, time.Since(begin))
	}
}

// leaveWithin returns how long Leave takes.
func (n linkedNode) leaveWithin(t *testing.T, timeout time.Duration) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	begin := time.Now()
	if err := n.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	return time.Since(begin)
}

func TestShortRunFreesTheLockOfAKilledOne(t *testing.T) {
	for name, c := range map[string]struct {
		id     string
		giveUp func(site, linkedNode)
	}{
		"another ID":  {"b", func(s site, n linkedNode) { n.expectRefusal(s.t) }},
		"the same ID": {"a", func(s site, n linkedNode) { n.expectRefusal(s.t) }},
		"a deadline": {"b", func(s site, n linkedNode) {
			ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
			defer cancel()
			if err := n.Lock(ctx, "name", 1, doNothing); !errors.Is(err, context.DeadlineExceeded) {
				s.t.Fatal(err)
			}
		}},
		"beside another short run": {"b", func(s site, n linkedNode) {
			other := s.join(Config{Node: "c"})
			n.expectRefusal(s.t)
			time.Sleep(5 * time.Second) // The holder is suspected by then.
			time.AfterFunc(3*time.Second, func() { _ = other.Close() })
		}},
		"the next run has begun": {"b", func(s site, n linkedNode) {
			n.expectRefusal(s.t)
			time.Sleep(5 * time.Second) // The holder is suspected by then.
			next := s.join(Config{Node: "c"})
			time.AfterFunc(time.Second, func() { _ = next.Close() })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, func(s site) {
				killed, alsoKilled := s.join(Config{Node: "a"}), s.join(Config{Node: "z"})
				term := killed.hold(s.t)
				killed.link.Vanish()
				alsoKilled.link.Vanish()
				refused := s.join(Config{Node: c.id})
				c.giveUp(s, refused)
				if took := refused.leaveWithin(s.t, time.Minute); took > lease.Default+3*time.Second {
					s.t.Errorf("Leave has taken %v", took)
				}
				if err := s.join(Config{Node: c.id}).TryLock(s.t.Context(), "name", 1, 0, doNothing); err != nil || term.Err() == nil {
					s.t.Errorf("the next run gets %v, and the first term has the error %v", err, term.Err())
				}
			})
		})
	}
}

func TestLeaveDoesNotWaitForALeaseNeedlessly(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		prepare func(s site, holder linkedNode)
	}{
		"the holder is alive":      {time.Minute, func(site, linkedNode) {}},
		"the deadline is too near": {8 * time.Second, func(_ site, holder linkedNode) { holder.link.Vanish() }},
		"the holder returns": {time.Minute, func(_ site, holder linkedNode) {
			holder.link.Cut()
			time.AfterFunc(time.Second, holder.link.Heal)
		}},
		"another member stays": {time.Minute, func(s site, holder linkedNode) {
			s.join(Config{Node: "c"})
			time.Sleep(lease.Default) // That shows it to be no short run.
			holder.link.Vanish()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runSite(t, func(s site) {
				holder := s.join(Config{Node: "a"})
				holder.hold(s.t)
				c.prepare(s, holder)
				refused := s.join(Config{Node: "b"})
				refused.expectRefusal(s.t)
				if took := refused.leaveWithin(s.t, c.timeout); took > 5*time.Second {
					s.t.Errorf("Leave has taken %v", took)
				}
			})
		})
	}
}

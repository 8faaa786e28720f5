package kvregistry

import (
	"testing"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// newOrderBehind returns an order and a ticket in it that follows those of the given nodes, whose clocks are an hour ahead.
func newOrderBehind(now time.Time, nodes ...string) (*waitOrder, int64) {
	o := &waitOrder{self: "me"}
	for _, node := range nodes {
		o.observeTicket(schema.Ticket{Node: node, Number: now.Add(time.Hour).UnixMicro()})
	}
	return o, o.issue(now)
}

func TestOrderLeavesOnePermitToEachEarlierTicket(t *testing.T) {
	start := time.Unix(1e9, 0)
	for free, want := range map[int]time.Duration{1: 2 * headStart, 2: headStart, 3: 0} {
		o, number := newOrderBehind(start, "a", "b")
		now := start
		for ok, recheck := o.admit(number, free, now); !ok; ok, recheck = o.admit(number, free, now) {
			if !recheck.After(now) {
				t.Fatalf("with %d free permits, the waiter is stuck", free)
			}
			now = recheck
		}
		if got := now.Sub(start); got != want {
			t.Errorf("with %d free permits, the waiter is admitted after %v, want %v", free, got, want)
		}
	}
}

// A node that ignores the order, as those of 677deb73 do, takes each permit long before a head start is over.
func TestOrderDropsATicketThatIsNeitherUsedNorRepeated(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, isRepeated := range []bool{false, true} {
		o, number := newOrderBehind(now, "a")
		ticket := o.others[0].Ticket
		for range maxMissedTurns {
			o.admit(number, 1, now)
			o.admit(number, 0, now)
			if isRepeated {
				o.observeTicket(ticket)
			}
		}
		if ok, _ := o.admit(number, 1, now); ok == isRepeated {
			t.Errorf("repeated: %v, admitted: %v", isRepeated, ok)
		}
	}
}

func TestOrderRepeatsATicketOnlyWhenNeeded(t *testing.T) {
	o, number := newOrderBehind(time.Unix(1e9, 0), "a", "b", "c")
	for _, step := range []struct {
		what  string
		do    func()
		isDue bool
	}{
		{"the wait begins", func() {}, true},
		{"a new node arrives", func() { o.observeTicket(schema.Ticket{Node: "z", Number: number + 1, IsFirst: true}) }, false},
		{"the turn comes near", func() { o.observeTicket(schema.Ticket{Node: "a"}) }, true},
		{"an earlier waiter acquires the lock", func() { o.observeAcquisition("b") }, false},
		{"a later waiter acquires it", func() { o.observeAcquisition("z") }, true},
		{"a node without a ticket acquires it", func() { o.observeAcquisition("old") }, true},
		{"this node reconnects", o.restart, true},
	} {
		step.do()
		if _, isDue := o.announce(number, 1); isDue != step.isDue {
			t.Errorf("%s: announced: %v", step.what, isDue)
		}
	}
}

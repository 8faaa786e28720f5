package eventspace

import (
	"maps"
	"testing"

	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

func TestPlanTrim(t *testing.T) {
	holding := func(pattern string, from uint64) subscription {
		return subscription{kind: pattern, pattern: pattern, unhandled: from, hold: groupstate.Hold{From: from, Rest: from}}
	}
	absent := subscription{kind: "absent", pattern: "order.>", unhandled: 50, hold: noHold}
	subs := []subscription{holding("order.placed", 1), holding("order.paid", 60), absent}
	kinds := []storedKind{
		{name: "order.placed", first: 1, events: 400},
		{name: "order.paid", first: 10, events: 400},
		{name: "user.created", first: 20, events: 400},
		{name: "user.deleted", first: 1000, events: 400},
	}

	got := planTrim(subs, kinds, 1600, 1600)
	if want := map[string]uint64{"order.paid": 60, "user.created": 111}; !maps.Equal(got.ends, want) {
		t.Errorf("planTrim() removes %v, want %v", got.ends, want)
	}
	if want := map[subscription]int{absent: 10}; !maps.Equal(got.losses, want) {
		t.Errorf("planTrim() counts the losses %v, want %v", got.losses, want)
	}
}

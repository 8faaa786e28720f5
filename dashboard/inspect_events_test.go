package dashboard

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

func TestEventsKeepTwoCrashesWithinOneSecond(t *testing.T) {
	second := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	log := eventLog{leadersReadAt: second}

	var events []Event
	for _, offset := range []time.Duration{50 * time.Millisecond, 900 * time.Millisecond} {
		crashed := cluster.Member{ID: "n", State: cluster.Offline, Reason: cluster.ReasonCrashed, LastSeen: second.Add(offset)}
		nodes := map[string]Node{"n": {State: "offline", Reason: string(crashed.Reason), Ended: crashed.LastSeen}}
		events = log.collectEvents(t.Context(), nil, second, cluster.View{Offline: []cluster.Member{crashed}}, cluster.Overview{}, nodes)
	}

	crashes := 0
	for _, e := range events {
		if e.What == "lost" {
			crashes++
		}
	}
	if crashes != 2 {
		t.Errorf("got %d crashes in %+v, want 2", crashes, events)
	}
}

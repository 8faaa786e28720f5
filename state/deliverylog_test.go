package state

import (
	"errors"
	"runtime"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestDeliveryLogKeepsOnlyRunningDeliveries(t *testing.T) {
	l := newDeliveryLog()
	running := &cluster.Msg[int]{Fence: 1}
	_, _ = l.begin(identifyDelivery(running), "ann")

	const rounds = 8
	for range rounds {
		for range minPruneSize / 2 {
			_, _ = l.begin(identifyDelivery(&cluster.Msg[int]{Fence: 1}), "ann")
		}
		runtime.GC()
	}

	if n := len(l.changes); n > 2*minPruneSize {
		t.Errorf("the log has %d deliveries, want at most %d", n, 2*minPruneSize)
	}
	if _, err := l.begin(identifyDelivery(running), "ann"); !errors.Is(err, errSecondChange) {
		t.Errorf("begin() = %v for a running delivery, want errSecondChange", err)
	}
	runtime.KeepAlive(running)
}

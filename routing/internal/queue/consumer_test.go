package queue

import (
	"testing"
	"time"
)

// These times depend on those of the failure detector.
func TestTimes(t *testing.T) {
	// A node that hangs is marked as dead after 4.3 s, and then its messages are released. The server
	// must not give it any more after that.
	if pullExpiry > 4200*time.Millisecond {
		t.Error("a pull request outlives its node")
	}
	// After its NATS server is lost, a node may need 10 s to connect to another one.
	if ackWait < extensionInterval+10*time.Second {
		t.Error("messages run twice although their node lives")
	}
}

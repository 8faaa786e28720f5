package kvregistry

import (
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestBootAlarmRingsAtItsLatestDeadline(t *testing.T) {
	natstest.Scenario(t)
	const delay = 50 * time.Millisecond
	a := openKernelAlarm()
	if a == nil {
		t.Fatal("openKernelAlarm() = nil, want an alarm")
	}
	closing := time.AfterFunc(time.Minute, a.close)

	began := time.Now()
	a.set(func() time.Duration { return time.Hour })
	a.set(func() time.Duration { return delay })
	if hasRung := a.wait(); !hasRung || time.Since(began) < delay {
		t.Errorf("wait() = %t after %v, want true after at least %v", hasRung, time.Since(began), delay)
	}

	closing.Reset(delay)
	if a.wait() {
		t.Error("wait() = true without a deadline, want false after close")
	}
}

package lazy

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTickerSkipsTicksAndKeepsItsPhase(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ticker := NewTicker(10 * ms)
		defer ticker.Stop()
		expect := func(what string, wantAt, wantSkipped time.Duration) {
			t.Helper()
			<-ticker.C
			if at, skipped := time.Since(began), ticker.Accept(); at != wantAt || skipped != wantSkipped {
				t.Errorf("%s: tick at %v, skipping %v; want %v and %v", what, at, skipped, wantAt, wantSkipped)
			}
		}
		expect("first tick", 10*ms, 0)

		ticker.WakeBy(began.Add(45 * ms))
		ticker.WakeBy(began.Add(time.Hour))
		expect("two deadlines", 50*ms, 30*ms)

		ticker.WakeBy(began.Add(time.Hour))
		time.Sleep(25 * ms) // The time is fake.
		ticker.Wake()
		expect("an event", 80*ms, 20*ms)

		ticker.WakeBy(began.Add(100 * ms))
		time.Sleep(time.Second) // The process is paused.
		ticker.Wake()
		expect("a pause", 1080*ms, 10*ms)
	})
}

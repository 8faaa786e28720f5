package kvregistry

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/lease"
)

// manualAlarm rings when the test says so.
type manualAlarm struct {
	rings chan bool
	sets  atomic.Int32
}

func (a *manualAlarm) set(func() time.Duration) bool { return a.sets.Add(1) > 0 }
func (a *manualAlarm) wait() bool                    { return <-a.rings }
func (a *manualAlarm) close()                        { close(a.rings) }

func TestLeaseWithAnAlarmEndsOnTimeWithoutPolling(t *testing.T) {
	const calm = 5 * time.Second
	for name, c := range map[string]struct {
		isSuspended, alarmWorks bool
		want                    time.Duration
	}{
		"expiry":       {want: lease.Default*95/100 - calm},
		"suspension":   {isSuspended: true, alarmWorks: true},
		"broken alarm": {isSuspended: true},
	} {
		runMachine(t, func(t *testing.T, m *machine, term *Term) {
			a := &manualAlarm{rings: make(chan bool)}
			go term.lease.followAlarm(a)
			time.Sleep(calm) // The time is fake.
			if sets := a.sets.Load(); sets != 1 {
				t.Errorf("%s: the lease was checked %d times, want once", name, sets)
			}

			began := time.Now()
			if c.isSuspended {
				m.suspend(time.Hour)
				a.rings <- c.alarmWorks
			}
			<-term.trusted.Done()
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the lease has ended after %v, want %v", name, took, c.want)
			}
		})
	}
}

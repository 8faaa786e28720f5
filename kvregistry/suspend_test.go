package kvregistry

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/lease"
)

// machine has clocks that move while the monotonic clock does not.
type machine struct{ wallLead, suspended atomic.Int64 }

func (m *machine) suspend(d time.Duration) {
	m.suspended.Add(int64(d))
	m.wallLead.Add(int64(d))
}

// runMachine calls test in fake time, with a term whose lease was just renewed.
func runMachine(t *testing.T, test func(*testing.T, *machine, *Term)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{}
		l := newOwnLease(t.Context(), lease.Default)
		l.suspensions = newSuspendMeter(
			func(_, _ time.Time) time.Duration { return time.Duration(m.wallLead.Load()) },
			func(time.Duration) time.Duration { return time.Duration(m.suspended.Load()) },
		)
		l.Extend(time.Now())
		trusted, _ := l.current()
		test(t, m, &Term{lease: l, termState: &termState{trusted: trusted, ctx: t.Context()}})
	})
}

func TestLeaseCountsASuspension(t *testing.T) {
	runMachine(t, func(t *testing.T, m *machine, term *Term) {
		if m.suspend(lease.Default / 2); !term.Held() {
			t.Error("a short suspension has ended the term")
		}
		if m.suspend(lease.Default / 2); term.Held() {
			t.Error("the term is held after suspensions as long as the lease")
		}
		term.lease.Extend(time.Now())
		if next, _ := term.lease.current(); next.Err() != nil || term.Held() {
			t.Errorf("after a renewal, the lease has the error %v, and the old term is held: %v", next.Err(), term.Held())
		}
	})
}

func TestLeaseIsCanceledSoonAfterASuspension(t *testing.T) {
	runMachine(t, func(t *testing.T, m *machine, term *Term) {
		time.Sleep(time.Second) // The first checks find nothing.
		m.suspend(time.Hour)
		resumed := time.Now()
		<-term.trusted.Done()
		if took := time.Since(resumed); took > expiryCheckInterval {
			t.Errorf("the context was canceled after %v", took)
		}
	})
}

func TestRenewalFromBeforeASuspensionIsIgnored(t *testing.T) {
	runMachine(t, func(t *testing.T, m *machine, term *Term) {
		started := time.Now()
		time.Sleep(time.Millisecond) // The reply is on its way.
		m.suspend(time.Hour)
		term.lease.Extend(started)
		if trusted, _ := term.lease.current(); trusted.Err() == nil {
			t.Error("a read that is an hour old has renewed the lease")
		}
	})
}

func TestStepOfTheWallClockIsNoSuspension(t *testing.T) {
	runMachine(t, func(t *testing.T, m *machine, term *Term) {
		want := term.lease.remaining()
		for _, step := range []time.Duration{time.Hour, -2 * time.Hour} {
			m.wallLead.Add(int64(step))
			if got := term.lease.remaining(); got != want {
				t.Errorf("after a step of %v, %v remain instead of %v", step, got, want)
			}
		}
	})
	if runtime.GOOS == "linux" {
		if counted := readSuspended(time.Hour) - readSuspended(0); counted.Abs() > time.Second {
			t.Errorf("the system counts %v of a step as a suspension", counted)
		}
	}
}

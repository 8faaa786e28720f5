package kvregistry

import (
	"sync/atomic"
	"time"
)

// suspendTolerance is the noise in a comparison of two clocks. It is far below the margin of a lease.
const suspendTolerance = 10 * time.Millisecond

// suspendMeter measures how long the machine has been suspended, which Go's monotonic clock omits on most systems.
//
// A suspension advances the wall clock against the monotonic one, and every time.Time carries both. Only when that lead has
// changed does the meter pay for a system call, which tells a suspension from a step of the wall clock.
type suspendMeter struct {
	epoch         time.Time
	readWallLead  func(epoch, now time.Time) time.Duration
	readSuspended func(wallLead time.Duration) time.Duration
	latest        atomic.Pointer[suspendReading]
}

// suspendReading is the immutable state of a suspendMeter.
type suspendReading struct {
	total   time.Duration // never decreases
	noticed time.Time     // when total last grew

	wallLead time.Duration
	counted  time.Duration // the result of readSuspended that total accounts for
}

func newSuspendMeter(wallLead func(epoch, now time.Time) time.Duration, suspended func(time.Duration) time.Duration) *suspendMeter {
	m := &suspendMeter{epoch: time.Now(), readWallLead: wallLead, readSuspended: suspended}
	m.latest.Store(&suspendReading{counted: suspended(0)})
	return m
}

// readWallLead returns how much further the wall clock has advanced than the monotonic clock. In fake time, that is zero.
func readWallLead(epoch, now time.Time) time.Duration {
	return time.Duration(now.UnixNano()-epoch.UnixNano()) - now.Sub(epoch)
}

// read returns a reading that includes all suspensions before now.
func (m *suspendMeter) read(now time.Time) *suspendReading {
	for {
		last := m.latest.Load()
		if (m.readWallLead(m.epoch, now) - last.wallLead).Abs() < suspendTolerance {
			return last
		}
		now = time.Now() // The caller's time may be older than the last reading.
		next := *last
		next.wallLead = m.readWallLead(m.epoch, now)
		suspended := m.readSuspended(next.wallLead)
		next.counted = min(suspended, last.counted)
		if added := suspended - last.counted; added >= suspendTolerance {
			next.total += added
			next.counted = suspended
			next.noticed = time.Now()
		}
		if m.latest.CompareAndSwap(last, &next) {
			return &next
		}
	}
}

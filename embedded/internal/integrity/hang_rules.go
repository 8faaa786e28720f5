package integrity

import (
	"time"

	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// withdrawal decides whether a server whose write hangs stays out of its cluster. It follows two consecutive polls that agree,
// because disks that have stalled together recover moments apart, and because a poll can be lost.
type withdrawal struct{ previous, isDue bool }

func (w *withdrawal) observe(hasWritableQuorum bool) (isDue bool) {
	if hasWritableQuorum == w.previous {
		w.isDue = hasWritableQuorum
	}
	w.previous = hasWritableQuorum
	return w.isDue
}

const (
	// syncsPerElection is how many sequential syncs an election needs before the next timeout restarts it.
	syncsPerElection = 6
	// slowSyncs is how many consecutive syncs must be slow for a warning.
	slowSyncs = 5
	// schedulingMargin is by what factor the wait for a CPU may vary between two measurements.
	schedulingMargin = 4
)

// syncTiming is the measurement of one sync.
type syncTiming struct {
	took    time.Duration
	cpuWait time.Duration // how long a runnable goroutine had to wait afterwards
}

// slowStreak counts the consecutive syncs that are too slow for the election timeout. It stops at the warning.
type slowStreak int

func (s *slowStreak) observe(t syncTiming, electionTimeout time.Duration) (mustWarn bool) {
	if *s == slowSyncs || electionTimeout >= wire.StockElectionTimeout {
		return false
	}
	if onDisk := t.took - schedulingMargin*t.cpuWait; syncsPerElection*onDisk > electionTimeout {
		*s++
	} else {
		*s = 0
	}
	return *s == slowSyncs
}

func (s *slowStreak) needsSample() bool { return 0 < *s && *s < slowSyncs }

package kvregistry

import (
	"context"
	"time"
)

// alarm is a timer that keeps running while the machine is suspended. Without one, a node must poll its lease.
type alarm interface {
	// set replaces the deadline, and reports whether that has worked. It must not be called during or after close.
	set(remaining func() time.Duration) bool
	// wait blocks until the deadline. It returns false if the alarm is closed or broken.
	wait() bool
	close()
}

// runAlarm replaces the polling of the lease with an alarm until the registry stops, if the system has one.
func (l *ownLease) runAlarm() {
	start := time.Now()
	a := openAlarm()
	if a == nil {
		return
	}

	// The clock of testing/synctest does not advance during a system call, so waiting for the alarm would stop it forever.
	if isFakeTime := time.Since(start) == 0; isFakeTime {
		a.close()
		return
	}
	l.followAlarm(a)
}

func (l *ownLease) followAlarm(a alarm) {
	l.replaceAlarm(a)
	defer l.replaceAlarm(nil)
	stop := context.AfterFunc(l.parent, func() { l.replaceAlarm(nil) })
	defer stop()

	for a.wait() {
		l.checkExpiry()
	}
}

func (l *ownLease) replaceAlarm(a alarm) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.alarm != nil {
		l.alarm.close()
	}
	l.alarm = a
	l.scheduleCheck()
}

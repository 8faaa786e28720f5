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
	// The fake time of testing/synctest begins in the year 2000, and stands still while a goroutine reads a file.
	if time.Now().Year() < 2020 {
		return
	}

	if a := openAlarm(); a != nil {
		l.followAlarm(a)
	}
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

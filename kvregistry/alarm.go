package kvregistry

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// alarm is a timer that keeps running while the machine is suspended. Without one, a node must poll its lease.
type alarm interface {
	// set replaces the deadline, and reports whether that has worked. It must not be called during or after close.
	set(remaining func() time.Duration) bool
	// wait blocks until the deadline. It returns false if the alarm is closed or broken.
	wait() bool
	close()
}

// openAlarm returns the alarm that suits a connection, or nil. Waiting for a timer of the kernel blocks a goroutine as
// reading from a socket does, which a program that keeps its I/O in memory may not allow.
func openAlarm(nc *nats.Conn) alarm {
	switch {
	case natsconn.UsesSockets(nc):
		return openKernelAlarm()
	case natsconn.IsIsolated(nc):
		return make(silentAlarm)
	default:
		return nil
	}
}

// silentAlarm never rings. It is for a cluster within one process, whose members are all suspended together, so that
// none can declare another dead meanwhile.
type silentAlarm chan struct{}

func (silentAlarm) set(func() time.Duration) bool { return true }
func (a silentAlarm) close()                      { close(a) }

func (a silentAlarm) wait() bool {
	<-a
	return false
}

// followAlarm replaces the polling of the lease with an alarm until the registry stops.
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

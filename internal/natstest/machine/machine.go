// Package machine lets the goroutines of one synctest bubble run on several simulated machines, each with its own wall
// clock and network. A goroutine or a timer inherits the machine of its creator.
//
// That takes a patched Go runtime, which integration_test/simulation/simulate builds together with the tag "machines".
// In any other build, [IsSupported] is false and entering a machine has no effect.
package machine

import (
	"net"
	"time"
)

// Network serves the dials and the listeners of package net on one machine.
type Network interface {
	Dial(address string) (net.Conn, error)
	Listen(address string) (net.Listener, error)
}

// Machine is where a goroutine runs. The zero value has a correct clock and no network.
type Machine struct {
	Network Network
	// ClockOffset is how far the wall clock is ahead. Timers and the monotonic clock are not affected.
	ClockOffset time.Duration
	// Cores, if set, is what runtime.GOMAXPROCS reports. All goroutines still run on one thread.
	Cores int
	// HasAlarm gives the nodes a timer that counts suspensions, as Linux does, so that they do not poll their leases.
	HasAlarm bool
	// AwaitDisk, if set, is called before each os.File.WriteAt, and blocks while the disk hangs.
	AwaitDisk func()
}

// Enter moves the calling goroutine to m until it calls leave.
func Enter(m Machine) (leave func()) {
	previous := current()
	setCurrent(m)
	return func() { setCurrent(previous) }
}

// HasAlarm returns Machine.HasAlarm for the calling goroutine.
func HasAlarm() bool { return current().HasAlarm }

// TrueTime returns the time of a correct wall clock, on any machine.
func TrueTime() time.Time { return time.Now().Round(0).Add(-current().ClockOffset) }

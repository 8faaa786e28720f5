//go:build machines

package machine

import (
	"runtime"
	"time"
)

// IsSupported reports whether this build has the patched runtime.
const IsSupported = true

func current() Machine {
	m := runtime.CurrentSimMachine()
	network, _ := m.Network.(Network)
	return Machine{Network: network, ClockOffset: time.Duration(m.ClockOffset), Cores: m.Cores, AwaitDisk: m.AwaitDisk}
}

func setCurrent(m Machine) {
	*runtime.CurrentSimMachine() = runtime.SimMachine{Network: m.Network, ClockOffset: int64(m.ClockOffset), Cores: m.Cores, AwaitDisk: m.AwaitDisk}
}

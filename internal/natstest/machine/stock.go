//go:build !machines

package machine

// IsSupported reports whether this build has the patched runtime.
const IsSupported = false

func current() Machine { return Machine{} }

// setCurrent does nothing, because the stock runtime has only the zero machine.
func setCurrent(Machine) {}

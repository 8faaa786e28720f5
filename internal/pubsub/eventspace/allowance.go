package eventspace

import "time"

// This file has no clock and does no I/O.

const (
	// fastestFill is more bytes per second than all publishers together can store. The room divided by it is how long a
	// measurement stays valid.
	fastestFill       = 256 << 20
	maxMeasurementAge = 5 * time.Second
	// publishersPerMeasurement is how many nodes can use their whole allowance at the same time.
	publishersPerMeasurement = 8
	stalePublishers          = 256 // The same for the allowance of a measurement that has expired.
)

// allowance is how many bytes a node may publish before it measures the stream again. The zero value allows none.
type allowance struct {
	bytes   int64
	stale   int64 // What remains of bytes after expires, so that an occasional event takes one round trip.
	expires time.Time
}

// newAllowance returns this node's share of the room. free also includes the space behind it, which absorbs a surplus.
func newAllowance(room, free int64, now time.Time) allowance {
	seconds := min(float64(room)/fastestFill, maxMeasurementAge.Seconds())
	return allowance{
		bytes:   room / publishersPerMeasurement,
		stale:   (free - room) / stalePublishers,
		expires: now.Add(time.Duration(seconds * float64(time.Second))),
	}
}

// take uses up size bytes, and reports whether there were enough.
func (a *allowance) take(size int64, now time.Time) bool {
	if !now.Before(a.expires) {
		a.bytes = min(a.bytes, a.stale)
	}
	if size > a.bytes {
		return false
	}

	a.bytes -= size
	return true
}

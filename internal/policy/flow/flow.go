// Package flow holds the parts of flow control that senders, dispatchers and observers share: the limits of a kind and
// of its lanes, the token bucket that enforces a rate, and the stored progress of a kind's lanes. Package
// routing/internal/keys dispatches the lanes.
package flow

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/stats"
)

// MaxLane is the maximum length of a lane's name in bytes.
const MaxLane = 256

// Limits are the limits of a kind that has lanes.
type Limits struct {
	Rate    int // handler starts per Per in the whole cluster; 0 means unlimited
	Per     time.Duration
	PerLane func(lane string) stats.LaneLimit // nil if the lanes have no limits of their own
}

// CheckLaneLimit returns an error if a field is negative.
func CheckLaneLimit(l stats.LaneLimit) error {
	if min(l.Concurrency, l.Rate, l.Burst, l.Weight, l.MaxBacklog) < 0 || l.Per < 0 {
		return fmt.Errorf("the limit %+v has a negative field: use 0 for the default", l)
	}
	return nil
}

// CheckLane returns an error if name is too long for a lane or is not text.
func CheckLane(name string) error {
	switch {
	case len(name) > MaxLane:
		return fmt.Errorf("lane %.20q... is %d bytes long; the maximum is %d", name, len(name), MaxLane)
	case !utf8.ValidString(name):
		return fmt.Errorf("lane %q is not valid UTF-8: encode it, for example in hexadecimal", name)
	}
	return nil
}

// LaneOf returns the lane of a stored message. It truncates a name that a plain NATS client has made too long.
func LaneOf(h nats.Header) string {
	name := h.Get(wire.HeaderLane)
	return name[:min(len(name), MaxLane)]
}

// Hash identifies a lane in stored state. It is cryptographic, so that one tenant cannot choose a name that collides
// with that of another.
type Hash uint64

// HashOf returns the first 8 bytes of the SHA-256 of a lane's name.
func HashOf(lane string) Hash {
	sum := sha256.Sum256([]byte(lane))
	return Hash(binary.BigEndian.Uint64(sum[:]))
}

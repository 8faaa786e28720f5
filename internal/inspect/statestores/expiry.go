package statestores

import (
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// ExpiryOf returns when the value in m expires by the server's clock, or the zero time if it is permanent.
func ExpiryOf(m read.Message) time.Time {
	text := m.Header.Get(wire.HeaderLifetime)
	if text == "" {
		return time.Time{}
	}

	lifetime, err := time.ParseDuration(text)
	if err != nil {
		return time.Time{}
	}
	return m.Time.Add(lifetime)
}

// IsExpired reports whether the value in m has expired when the server's clock shows now.
func IsExpired(m read.Message, now time.Time) bool {
	expiry := ExpiryOf(m)
	return !expiry.IsZero() && !expiry.After(now)
}

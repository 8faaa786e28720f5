package delivery

import (
	"errors"
	"time"
)

const (
	// maxUnhandledAge is how long a message waits for a node that handles it.
	maxUnhandledAge = 72 * time.Hour
	// unhandledGrace lets a service of anonymous nodes restart without losing an old backlog.
	unhandledGrace = time.Hour
)

// ErrExpired is the reason of the dead letter of a message that has expired.
var ErrExpired = errors.New("no node handles the kind")

// Expiry decides when the backlog of one kind expires. A message does so once it has waited for 72 hours, counted from
// the end of the last pause, and no member has declared the kind for an hour. The zero Expiry is ready to use.
type Expiry struct{ unknownSince time.Time }

// Cutoff returns the time before which a message must have been stored to have expired, or the zero time if none has.
// known reports whether any member, live or not, declares the kind now. The hour starts at the first call without one.
func (e *Expiry) Cutoff(now time.Time, known bool, pausedUntil time.Time) time.Time {
	if known {
		e.unknownSince = time.Time{}
		return time.Time{}
	}
	if e.unknownSince.IsZero() {
		e.unknownSince = now
	}
	if now.Sub(e.unknownSince) < unhandledGrace {
		return time.Time{}
	}
	return AgeCutoff(now, pausedUntil)
}

// AgeCutoff is [Expiry.Cutoff] without the hour, for a message that a live node keeps although it cannot handle it.
// pausedUntil is now while the kind is paused, and zero if it has not been paused.
func AgeCutoff(now, pausedUntil time.Time) time.Time {
	if cutoff := now.Add(-maxUnhandledAge); pausedUntil.Before(cutoff) {
		return cutoff
	}
	return time.Time{}
}

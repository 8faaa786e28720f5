package flight

import (
	"context"
	"time"
)

// A server that syncs every write answers no read meanwhile. Workers that read before they write therefore fall into step
// with the disk, and never have enough writes at the same time to share a sync. Writes that are not urgent linger instead.

// A queue lingers until it has lingerSize requests, none has arrived for lingerGap, maxLinger has passed, or an urgent
// request arrives.
const (
	lingerSize           = 256
	lingerGap, maxLinger = 20 * time.Millisecond, 100 * time.Millisecond
)

type lingerKey struct{}

// WithLinger returns a context whose writes through a [Grouper] may be delayed, so that more of them share a disk sync.
func WithLinger(ctx context.Context) context.Context {
	return context.WithValue(ctx, lingerKey{}, true)
}

// AllowsLinger reports whether ctx comes from WithLinger.
func AllowsLinger(ctx context.Context) bool { return ctx.Value(lingerKey{}) != nil }

// linger decides until when a queue waits for more requests. It has no clock of its own: callers pass the time.
type linger struct{ since, until time.Time }

// add records the request that has brought the queue to a length, and reports whether the queue lingers.
func (l *linger) add(length int, mayLinger bool, now time.Time) bool {
	if length == 1 {
		l.since = now
	}
	mayContinue := length == 1 || l.holds(now) && length < lingerSize && now.Sub(l.since) < maxLinger
	l.until = time.Time{}
	if mayLinger && mayContinue {
		l.until = now.Add(lingerGap)
	}
	return l.holds(now)
}

func (l *linger) holds(now time.Time) bool { return now.Before(l.until) }

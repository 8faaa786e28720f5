package flow

import (
	"cmp"
	"time"
)

const (
	// maxCatchUp is how late a start may be without postponing the following ones. Without it, the latency of timers
	// would keep a high rate far below its limit.
	maxCatchUp = 25 * time.Millisecond
	// maxRefill caps the time that a bucket takes to fill, so that no arithmetic overflows.
	maxRefill = 50 * 365 * 24 * time.Hour
)

// Rate is the configuration of a [Bucket]. The zero Rate is unlimited.
type Rate struct {
	interval time.Duration // the time to gain one token
	refill   time.Duration // the time to fill an empty bucket
}

// NewRate returns the rate of n starts per period, of which burst may be simultaneous. If n is 0, the rate is unlimited.
// The default period is one second, and the default burst is 1.
func NewRate(n int, per time.Duration, burst int) Rate {
	if n <= 0 {
		return Rate{}
	}
	interval := (min(cmp.Or(per, time.Second), maxRefill)-1)/time.Duration(n) + 1 // rounded up
	return Rate{interval, interval * min(time.Duration(max(burst, 1)), maxRefill/interval)}
}

// IsLimited reports whether r is not the zero Rate.
func (r Rate) IsLimited() bool { return r.interval > 0 }

// Bucket is a token bucket, implemented as the generic cell rate algorithm. The zero Bucket is full. It has no clock.
type Bucket struct {
	// FullAt is when the bucket is full again.
	FullAt time.Time
	// Awaited reports that a message is waiting for the next token. The caller sets it, and Take resets it.
	Awaited bool
}

// Due returns when the bucket has a token.
func (b *Bucket) Due(r Rate) time.Time { return b.FullAt.Add(r.interval - r.refill) }

// Take removes a token. An awaited token counts as taken when it was due, but at most maxCatchUp ago.
func (b *Bucket) Take(r Rate, now time.Time) {
	if !r.IsLimited() {
		return
	}
	if b.Awaited {
		now = now.Add(-maxCatchUp)
	}
	if b.FullAt.Before(now) {
		b.FullAt = now
	}
	// While the next token is overdue too, the bucket is still catching up.
	b.FullAt = b.FullAt.Add(r.interval)
	b.Awaited = b.Awaited && !b.Due(r).After(now.Add(maxCatchUp))
}

// Refund returns a token for which no handler started.
func (b *Bucket) Refund(r Rate) { b.FullAt = b.FullAt.Add(-r.interval) }

// Convert keeps the number of missing tokens when the rate changes. If the former rate is unlimited or unknown, it only
// ensures that no more tokens are missing than the bucket holds, which also corrects for a clock that has jumped.
func (b *Bucket) Convert(from, to Rate, now time.Time) {
	missing := float64(b.FullAt.Sub(now))
	if missing <= 0 {
		return
	}
	if from.IsLimited() {
		missing *= float64(to.interval) / float64(from.interval)
	}
	b.FullAt = now.Add(time.Duration(min(missing, float64(to.refill))))
}

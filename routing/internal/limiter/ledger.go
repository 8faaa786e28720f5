package limiter

import (
	"slices"
	"time"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/routing/stats"
)

// This file has no clock and does no I/O.

// stallThreshold is how long a grant may be in transit before its node gets no further permits. They could otherwise
// pile up, and start together.
const stallThreshold = 100 * time.Millisecond

// account is what the arbiter knows about one incarnation of a node.
type account struct {
	token string
	counts
	reported bool      // nothing is granted until every node has said what it is running
	received uint64    // the permits that the node is known to have received
	sentAt   time.Time // when the grant in transit was sent; zero without one
}

// needsGrant reports whether the node must be sent a grant now.
func (a *account) needsGrant() bool {
	return a.sentAt.IsZero() && (!a.reported || a.received < a.Granted)
}

// writeOff records that the node runs nothing and wants nothing.
func (a *account) writeOff() {
	a.reported = true
	a.Granted, a.Returned, a.received = a.Asked, a.Asked, a.Asked
}

// ledger decides which node gets the next permit of a kind.
type ledger struct {
	accounts []*account
	turn     int // round-robin position in accounts
	limit    flow.KindLimit
	rate     flow.Rate
	bucket   flow.Bucket
}

// setNodes replaces the nodes that handle the kind. The permits of the others end.
func (l *ledger) setNodes(tokens []string) {
	var all []*account
	for _, token := range tokens {
		a := l.find(token)
		if a == nil {
			a = &account{token: token}
		}
		all = append(all, a)
	}
	l.accounts = all
}

func (l *ledger) find(token string) *account {
	if i := slices.IndexFunc(l.accounts, func(a *account) bool { return a.token == token }); i >= 0 {
		return l.accounts[i]
	}
	return nil
}

func (l *ledger) setLimit(limit flow.KindLimit, now time.Time) {
	rate := flow.NewRate(limit.Rate, limit.Per, 1)
	l.bucket.Convert(l.rate, rate, now)
	l.limit, l.rate = limit, rate
}

// record applies a report of this term.
func (l *ledger) record(r report, now time.Time) {
	a := l.find(r.Token)
	if a == nil {
		return
	}
	if a.reported {
		for range max(r.Refunded, a.Refunded) - a.Refunded {
			l.bucket.Refund(l.rate)
		}
	} else if r.Idle != nil {
		var previous flow.Bucket
		previous.Take(l.rate, now.Add(-*r.Idle))
		if previous.FullAt.After(l.bucket.FullAt) {
			l.bucket.FullAt = previous.FullAt
		}
	}
	a.reported = true
	a.counts = a.merge(r.counts)
	a.received = max(a.received, r.Granted)
}

// grant grants as many permits as the limit allows. It returns which limit holds the remaining ones back, if any, and
// for a rate also when the next permit is due.
func (l *ledger) grant(now time.Time) (heldBy stats.Bottleneck, due time.Time) {
	inUse := 0
	for _, a := range l.accounts {
		if !a.reported {
			return "", time.Time{}
		}
		inUse += int(a.Granted - a.Returned)
	}
	for ; ; inUse++ {
		next := l.nextWaiting(now)
		switch due = l.bucket.Due(l.rate); {
		case next < 0:
			l.bucket.Awaited = false
			return "", time.Time{}
		case l.limit.Concurrency > 0 && inUse >= l.limit.Concurrency:
			l.bucket.Awaited = false
			return stats.BottleneckClusterLimit, time.Time{}
		case l.rate.IsLimited() && due.After(now):
			l.bucket.Awaited = true
			return stats.BottleneckKindRate, due
		}
		l.bucket.Take(l.rate, now)
		l.accounts[next].Granted++
		l.turn = next + 1
	}
}

// nextWaiting returns the index of the next account in turn that can take a permit, or -1.
func (l *ledger) nextWaiting(now time.Time) int {
	for i := range l.accounts {
		at := (l.turn + i) % len(l.accounts)
		if a := l.accounts[at]; a.Granted < a.Asked && (a.sentAt.IsZero() || now.Sub(a.sentAt) < stallThreshold) {
			return at
		}
	}
	return -1
}

package waiting

import (
	"time"

	"github.com/catga/catga-go/routing/stats"
)

// Hold says which limit holds messages back, and since when. It is zero if none does.
type Hold struct {
	By    stats.Bottleneck
	Since time.Time
}

// Next returns the hold after the bottleneck has become by, which is empty if messages are no longer held back. Limits
// often take turns, such as a rate and a concurrency, so only the end of the hold resets its start.
func (h Hold) Next(by stats.Bottleneck, now time.Time) Hold {
	switch {
	case by == "":
		return Hold{}
	case h.By == "":
		return Hold{by, now}
	}
	return Hold{by, h.Since}
}

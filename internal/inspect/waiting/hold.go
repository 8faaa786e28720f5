package waiting

import "time"

// Bottleneck names the limit that holds messages back. cluster.Bottleneck documents the values.
type Bottleneck string

// The bottlenecks.
const (
	KindRate        Bottleneck = "kind-rate"
	LaneRate        Bottleneck = "lane-rate"
	LaneConcurrency Bottleneck = "lane-concurrency"
	LanePaused      Bottleneck = "lane-paused"
	ClusterLimit    Bottleneck = "cluster-limit"
	SharedLimit     Bottleneck = "shared-limit"
	Slots           Bottleneck = "slots"
	PerLane         Bottleneck = "per-lane"
	Backoff         Bottleneck = "backoff"
)

// Hold says which limit holds messages back, and since when. It is zero if none does.
type Hold struct {
	By    Bottleneck
	Since time.Time
}

// Next returns the hold after the bottleneck has become by, which is empty if messages are no longer held back. Limits
// often take turns, such as a rate and a concurrency, so only the end of the hold resets its start.
func (h Hold) Next(by Bottleneck, now time.Time) Hold {
	switch {
	case by == "":
		return Hold{}
	case h.By == "":
		return Hold{by, now}
	}
	return Hold{by, h.Since}
}

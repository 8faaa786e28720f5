//go:build long

package comparison

import "regexp"

// A change is an intended difference from the previous release: an observation that only one build may make. Empty the
// table when releasetest.Previous changes.
type change struct {
	only    build
	pattern *regexp.Regexp
	inStep  func(name string) bool // nil means every step
	shownBy string                 // a setup in which the weeks must differ
	reason  string                 // why no program is worse off
}

var changes = []change{
	{
		only:    previous,
		pattern: startsWith(`hook OnMissedBroadcasts`),
		inStep:  func(name string) bool { return name != firstStart && name != newCluster },
		shownBy: "standalone",
		reason:  "a restart of NATS caused a needless call, although every broadcast arrived",
	},
	{
		only:    previous,
		pattern: startsWith(`hold: counter (Stats.Failed|catga_process_failed_total)`),
		shownBy: "standalone",
		reason:  "a handler that hands its message over with ErrLeaving has not failed",
	},
	{
		only:    current,
		pattern: startsWith(`WARN replacing a schedule that another node has declared differently`),
		inStep:  func(name string) bool { return name == deployment },
		shownBy: "stock",
		reason:  "the schedule is replaced as before, and one warning now says that its interval restarts",
	},
}

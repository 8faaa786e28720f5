//go:build long

package story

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

var changes = []change{{
	only:    current,
	pattern: startsWith(`[\w-]+: WARN a handler failed`),
	shownBy: "standalone",
	reason:  "a failed attempt is a warning once a minute for each kind, so that it is visible without a debug log",
}}

package natsio

import (
	"fmt"
	"slices"
)

// oldestServer is the oldest nats-server that nodes accept. Earlier versions lose queued messages when a node purges
// handled ones. Up to 2.12.9 and 2.14.1, purging everything before message 1 removes all messages (nats-server
// #8241). Up to 2.14.6, and in every 2.12, purging one kind of broadcast moves multi-filter consumers to the end of
// the stream (#8571).
const oldestServer = "2.14.7"

// CheckVersion returns ErrServerTooOld if a server is older than oldest. A version that cannot be parsed counts as new.
func CheckVersion(version string) error {
	if is := ParseVersion(version); is == nil || slices.Compare(is, ParseVersion(oldestServer)) >= 0 {
		return nil
	}
	return fmt.Errorf("%w: it is %s, which loses messages: update all NATS servers to %s or newer", ErrServerTooOld, version, oldestServer)
}

// ParseVersion returns the major, minor and patch number of a version, or nil.
func ParseVersion(version string) []int {
	var major, minor, patch int
	if n, _ := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); n < 3 {
		return nil
	}
	return []int{major, minor, patch}
}

package wire

import (
	"strconv"
	"time"
)

// FailingSince returns when the first attempt of a retried message failed, or zero if its headers do not say.
func FailingSince(h map[string][]string) time.Time {
	if len(h[HeaderFailing]) == 0 || len(h[HeaderFailures]) == 0 {
		return time.Time{}
	}
	ms, err := strconv.ParseInt(h[HeaderFailing][0], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

package wire

import (
	"encoding/base64"
	"strconv"
	"strings"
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

// maxLastError is how many bytes of its error a retry carries.
const maxLastError = 512

// SetLastError stores the beginning of an error in the headers of a retry. It uses base64, because nats-server can mistake
// text in a value for one of its own headers.
func SetLastError(h map[string][]string, text string) {
	h[HeaderLastError] = []string{base64.StdEncoding.EncodeToString([]byte(text[:min(len(text), maxLastError)]))}
}

// LastError returns the text of [SetLastError], or "" if the message has none or its attempts were reset.
func LastError(h map[string][]string) string {
	if len(h[HeaderLastError]) == 0 || len(h[HeaderFailures]) == 0 {
		return ""
	}
	text, _ := base64.StdEncoding.DecodeString(h[HeaderLastError][0]) // The part before an error is still useful.
	return strings.ToValidUTF8(string(text), "")
}

package vitals

import (
	"strings"
	"sync/atomic"
	"time"
)

const (
	failureTTL      = time.Minute // how long a node reports an error that has not recurred
	maxFailureBytes = 512
)

// OutboxFailure is the last error of a relay or a monitor. The zero value is ready to use, and safe for concurrent use.
type OutboxFailure struct{ last atomic.Pointer[datedText] }

type datedText struct {
	text string
	at   time.Time
}

// Record keeps err, unless it is nil.
func (f *OutboxFailure) Record(err error, now time.Time) {
	if err == nil {
		return
	}
	text := err.Error()
	f.last.Store(&datedText{strings.ToValidUTF8(text[:min(len(text), maxFailureBytes)], ""), now})
}

// Describe returns the text of a recent error, or "".
func (f *OutboxFailure) Describe(now time.Time) string {
	if last := f.last.Load(); last != nil && now.Sub(last.at) < failureTTL {
		return last.text
	}
	return ""
}

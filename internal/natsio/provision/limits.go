package provision

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// minAge is the length of the deduplication window, which NATS shortens to the age limit of a stream.
const minAge = 2 * time.Minute

// Limits are the settings of a stream that users may choose. A zero field leaves the setting as it is, and a negative
// one removes the limit.
type Limits struct {
	MaxBytes      int64
	MaxAge        time.Duration
	MaxPerSubject int64
}

// LimitsOf returns the limits in a stream's configuration. No field is zero.
func LimitsOf(c jetstream.StreamConfig) Limits {
	return Limits{orUnlimited(c.MaxBytes), orUnlimited(c.MaxAge), orUnlimited(c.MaxMsgsPerSubject)}
}

// NominalLimit returns the size limit that applies to new keys, growing values and new jobs, given the limit and the metadata
// of a stream. It is lower than maxBytes after [Raise], until an operator sets another limit.
func NominalLimit(maxBytes int64, metadata map[string]string) int64 {
	for _, key := range []string{wire.StoreLimitMetadata, wire.JobLimitMetadata} {
		if nominal, raised := parseSizes(metadata[key]); nominal > 0 && raised == maxBytes {
			return nominal
		}
	}
	return maxBytes
}

// parseSizes returns the two numbers of a text such as "1024/2048", or zeros.
func parseSizes(text string) (first, second int64) {
	if text == "" {
		return 0, 0
	}
	if _, err := fmt.Sscanf(text, "%d/%d", &first, &second); err != nil {
		return 0, 0
	}
	return first, second
}

func orUnlimited[T ~int64](limit T) T {
	if limit <= 0 {
		return -1
	}
	return limit
}

// Lookup finds a stream of a cluster by its short name or its name on the server. The error lists the valid names.
func Lookup(c wire.Cluster, name string) (wire.NamedStream, error) {
	if s, ok := c.LookupStream(name); ok {
		return s, nil
	}
	var names []string
	for l := range wire.Layout() {
		names = append(names, l.Stream.ShortName())
	}
	return wire.NamedStream{}, fmt.Errorf("unknown stream %.100q: use %s or %s",
		name, strings.Join(names, ", "), wire.StateShortName("<store>"))
}

// Check reports all limits that the stream s cannot have.
func (l Limits) Check(s wire.NamedStream) error {
	var problems []error
	problem := func(format string, args ...any) {
		problems = append(problems, fmt.Errorf("stream %s: %s", s.Short, fmt.Sprintf(format, args...)))
	}
	if l.MaxBytes != 0 && l.MaxBytes < minStreamBytes {
		problem("a size limit of %d bytes is invalid: use 1 MiB or more", l.MaxBytes)
	}
	switch {
	case l.MaxAge <= 0:
	case !s.AgeLimit:
		problem("it cannot have an age limit, because NATS would discard messages that are still needed")
	case l.MaxAge < minAge:
		problem("an age limit of %v is too short: use at least the deduplication window of %v", l.MaxAge, minAge)
	}
	if l.MaxPerSubject != 0 && !s.SubjectLimit {
		problem("its limit of messages per subject cannot be changed")
	}
	if l.MaxPerSubject < 0 && s.Short == wire.Mail.ShortName() { // NATS needs one for DiscardNewPerSubject.
		problem("it needs a limit of messages per subject: use a high number")
	}
	return errors.Join(problems...)
}

// Apply sets the non-zero limits in c.
func (l Limits) Apply(c *jetstream.StreamConfig) {
	if l.MaxBytes != 0 {
		c.MaxBytes = l.MaxBytes
	}
	if l.MaxAge != 0 {
		c.MaxAge = max(l.MaxAge, 0)
	}
	if l.MaxPerSubject != 0 {
		c.MaxMsgsPerSubject = orUnlimited(l.MaxPerSubject)
	}
}

package flow

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// KindLimit holds the cluster-wide limits of a kind. A zero field means no limit.
type KindLimit struct {
	Concurrency int // the option ClusterLimit
	Rate        int // handler starts per Per
	Per         time.Duration
}

// IsZero reports whether l limits nothing.
func (l KindLimit) IsZero() bool { return l.Concurrency == 0 && l.Rate == 0 }

// Stricter returns the lower concurrency and the lower rate of two limits. It is the rule for nodes that disagree, as
// they do during a rolling update: no node's limit is exceeded while that node runs.
func (l KindLimit) Stricter(other KindLimit) KindLimit {
	if other.Concurrency > 0 && (l.Concurrency == 0 || other.Concurrency < l.Concurrency) {
		l.Concurrency = other.Concurrency
	}
	if NewRate(other.Rate, other.Per, 1).interval > NewRate(l.Rate, l.Per, 1).interval {
		l.Rate, l.Per = other.Rate, other.Per
	}
	return l
}

// Encode returns l as a membership record has it: the concurrency, the rate, and the period in nanoseconds.
func (l KindLimit) Encode() string {
	return fmt.Sprintf("%d,%d,%d", l.Concurrency, l.Rate, int64(l.Per))
}

// DecodeKindLimit is the inverse of Encode. It ignores further fields, and a malformed one means no limit.
func DecodeKindLimit(text string) KindLimit {
	next := func() int64 {
		var field string
		field, text, _ = strings.Cut(text, ",")
		n, _ := strconv.ParseInt(field, 10, 64)
		return max(n, 0)
	}
	return KindLimit{Concurrency: int(next()), Rate: int(next()), Per: time.Duration(next())}
}

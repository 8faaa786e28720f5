package stats

import (
	"math/bits"
	"time"
)

// Histogram counts durations in logarithmic buckets: two per power of two, from 16 µs to one hour. Shorter and longer
// durations fall into the first and the last bucket. Unlike means and quantiles, the histograms of several nodes can be
// added.
type Histogram [56]uint64

// BucketIndex returns the index of the bucket of a [Histogram] that counts d.
func BucketIndex(d time.Duration) int {
	v := uint64(max(d/(8*time.Microsecond), 2))
	power := bits.Len64(v) - 2
	return min(2*power+int(v>>power&1), len(Histogram{})-1)
}

// bucketStart returns the shortest duration that a bucket counts.
func bucketStart(bucket int) time.Duration {
	return time.Duration(2+bucket%2) << (bucket / 2) * 8 * time.Microsecond
}

// Count returns the number of recorded durations.
func (h Histogram) Count() (total uint64) {
	for _, n := range h {
		total += n
	}
	return total
}

// Buckets yields cumulative counts for metrics systems: each upper bound, and the number of durations below it. The
// bounds grow by a factor of four, from 64 µs to 18 minutes. Count returns the total.
func (h Histogram) Buckets(yield func(bound time.Duration, shorter uint64) bool) {
	shorter := uint64(0)
	for i, n := range h {
		if i > 0 && i%4 == 0 && !yield(bucketStart(i), shorter) {
			return
		}
		shorter += n
	}
}

// Plus returns the sum of both histograms.
func (h Histogram) Plus(o Histogram) Histogram {
	for i, n := range o {
		h[i] += n
	}
	return h
}

// Minus returns the durations that were recorded after the snapshot before.
func (h Histogram) Minus(before Histogram) Histogram {
	for i, n := range before {
		h[i] -= min(n, h[i])
	}
	return h
}

// Quantile estimates the q-quantile, such as 0.99, with an error of at most 25 %. It returns 0 for an empty histogram.
func (h Histogram) Quantile(q float64) time.Duration {
	left := q * float64(h.Count())
	for i, n := range h {
		if n > 0 && left <= float64(n) {
			begin := bucketStart(i)
			return begin + time.Duration(max(left, 0)/float64(n)*float64(bucketStart(i+1)-begin))
		}
		left -= float64(n)
	}
	return 0
}

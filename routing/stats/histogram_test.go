package stats

import (
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestHistogramCountsEachDurationInItsBucket(t *testing.T) {
	for i := range len(Histogram{}) {
		begin, end := bucketStart(i), bucketStart(i+1)
		for _, d := range []time.Duration{begin, begin + (end-begin)/2, end - 1} {
			if got := BucketIndex(d); got != i {
				t.Errorf("%v is in bucket %d, want %d (from %v to %v)", d, got, i, begin, end)
			}
		}
	}
	if BucketIndex(0) != 0 || BucketIndex(time.Hour) != len(Histogram{})-1 {
		t.Errorf("0 is in bucket %d and an hour in %d, want the first and the last one", BucketIndex(0), BucketIndex(time.Hour))
	}
}

func TestHistogramQuantile(t *testing.T) {
	var fast, slow, long Histogram
	long[BucketIndex(5*time.Minute)] = 1
	for i := range 1000 {
		fast[BucketIndex(time.Duration(i)*time.Microsecond)]++ // up to 1 ms
	}
	for range 50 {
		slow[BucketIndex(time.Second)]++
	}
	all := fast.Plus(slow)
	for _, tt := range []struct {
		h    Histogram
		q    float64
		want time.Duration
	}{{fast, 0.5, 500 * time.Microsecond}, {fast, 0.99, 990 * time.Microsecond}, {all, 0.5, 525 * time.Microsecond}, {all, 0.99, time.Second}, {long, 0.5, 5 * time.Minute}, {Histogram{}, 0.5, 0}} {
		if got := tt.h.Quantile(tt.q); got < tt.want*3/4 || got > tt.want*5/4 {
			t.Errorf("the quantile %v of %d durations is %v, want %v", tt.q, tt.h.Count(), got, tt.want)
		}
	}
	if all.Minus(fast) != slow {
		t.Error("what is left without the fast ones are not the slow ones")
	}
}

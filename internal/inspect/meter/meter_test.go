package meter

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistogramCountsEachDurationInItsBucket(t *testing.T) {
	for i := range len(Histogram{}) {
		begin, end := bucketStart(i), bucketStart(i+1)
		for _, d := range []time.Duration{begin, begin + (end-begin)/2, end - 1} {
			if got := bucketIndex(d); got != i {
				t.Errorf("%v is in bucket %d, want %d (from %v to %v)", d, got, i, begin, end)
			}
		}
	}
	if bucketIndex(0) != 0 || bucketIndex(time.Hour) != len(Histogram{})-1 {
		t.Errorf("0 is in bucket %d and an hour in %d, want the first and the last one", bucketIndex(0), bucketIndex(time.Hour))
	}
}

func TestHistogramQuantile(t *testing.T) {
	var fast, slow, long Histogram
	long[bucketIndex(5*time.Minute)] = 1
	for i := range 1000 {
		fast[bucketIndex(time.Duration(i)*time.Microsecond)]++ // up to 1 ms
	}
	for range 50 {
		slow[bucketIndex(time.Second)]++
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

// A node that nobody asks keeps its past, also over steps in which nothing happens.
func TestPast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		run := func(times int, err error) {
			for range times {
				m.RecordBacklog(7, time.Second)
				var r Run
				m.BeginRun(time.Now(), &r, false)
				m.EndRun(time.Now(), &r, time.Millisecond, Attempt{}, err)
			}
		}
		time.Sleep(time.Until(time.Now().Truncate(PastStep).Add(PastStep)))
		run(3, nil)
		time.Sleep(PastStep)
		run(2, errors.New("no"))
		time.Sleep(4 * PastStep)
		run(1, nil)
		past := m.Past(time.Now())
		if len(past) != PastSteps {
			t.Fatalf("the past has %d steps, want %d", len(past), PastSteps)
		}
		want := map[int]Point{0: {Done: 1, Failed: 0, Waiting: 7, Waited: time.Second}, 4: {Done: 2, Failed: 2, Waiting: 7, Waited: time.Second}, 5: {Done: 3, Failed: 0, Waiting: 7, Waited: time.Second}}
		for back := range PastSteps {
			if got := past[PastSteps-1-back]; got != want[back] {
				t.Errorf("%d steps ago: %+v, want %+v", back, got, want[back])
			}
		}
		time.Sleep(PastSteps * PastStep)
		for i, p := range m.Past(time.Now()) {
			if p != (Point{}) {
				t.Errorf("after 15 minutes without a message, step %d is %+v", i, p)
			}
		}
	})
}

func TestRetryingEndsWithThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		for _, pause := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			m.CountRetry(pause)
		}
		for _, want := range []int{3, 2, 1, 1, 0} {
			if got := m.Stats().Retrying; got != want {
				t.Errorf("%d messages wait for a retry, want %d", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

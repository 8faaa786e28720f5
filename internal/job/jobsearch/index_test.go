package jobsearch

import (
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestSegmentRoundTrip(t *testing.T) {
	want := []indexEntry{{1 << 60, 7, []tag{1, 65535}}, {1<<60 - 3, 0, []tag{2}}, {1<<60 + 300, 1 << 60, nil}}
	var s segment
	for _, e := range want {
		s.add(e, time.Hour)
	}
	decodeSegment(s.data, func(e indexEntry) {
		if w := want[0]; e.seq != w.seq || e.replaced != w.replaced || !slices.Equal(e.tags, w.tags) {
			t.Errorf("got %+v, want %+v", e, w)
		}
		want = want[1:]
	})
	if len(want) > 0 {
		t.Errorf("%+v are missing", want)
	}
}

func TestSegmentOutlivesMostRecords(t *testing.T) {
	for lasting, want := range map[int]time.Duration{1: time.Hour, 20: jobrecord.LongRetention} {
		var s segment
		for i := range 100 {
			s.add(indexEntry{}, map[bool]time.Duration{false: time.Hour, true: jobrecord.LongRetention}[i < lasting])
		}
		if got := s.ttl(); got != want {
			t.Errorf("with %d lasting records, the TTL is %v, want %v", lasting, got, want)
		}
	}
}

func TestSegmentDoesNotOutliveAWaitWithoutALimit(t *testing.T) {
	now := time.Now()
	waiting := jobrecord.Record{State: jobrecord.Waiting, Due: now.Add(jobrecord.MaxDelay)}
	if got := guessLifetime(&waiting, now); got > 2*jobrecord.LongRetention {
		t.Errorf("the lifetime is %v", got)
	}
}

func TestIndexerForgetsSequencesThatMayBeReused(t *testing.T) {
	for _, c := range []struct {
		rewound    bool
		reconnects uint64
		want       int
	}{{false, 0, 2}, {true, 0, 1}, {false, 1, 1}} {
		var x Index
		x.add(indexEntry{seq: 5}, time.Hour, false, 0)
		if full := x.add(indexEntry{seq: segmentSpan}, time.Hour, c.rewound, c.reconnects); len(full.lifetimes) != c.want {
			t.Errorf("%+v: the segment has %d entries", c, len(full.lifetimes))
		}
	}
}

func FuzzDecodeSegment(f *testing.F) {
	f.Add([]byte{segmentVersion, 2, 1, 1, 0, 7})
	f.Add([]byte{segmentVersion, 2, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		size := 0
		decodeSegment(data, func(e indexEntry) { size += 3 + 2*len(e.tags) })
		if size > len(data) {
			t.Errorf("%d bytes decode to entries of at least %d", len(data), size)
		}
	})
}

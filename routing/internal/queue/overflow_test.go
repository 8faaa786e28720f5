package queue

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/routing/internal/handler"
)

// newTestOverflow returns an overflow whose only kind has a quota of two, and the given messages waiting.
func newTestOverflow(waiting ...uint64) (*overflow, *kindLine) {
	o := &overflow{bySeq: map[uint64]*overflowMessage{}}
	line := &kindLine{runner: handler.New(handler.Kind{Name: "k", Concurrency: 1})}
	o.lines = map[string]*kindLine{"k": line}
	for _, seq := range waiting {
		o.add(&overflowMessage{line: line, seq: seq})
	}
	return o, line
}

func TestOverflowDivertsBeyondTheQuota(t *testing.T) {
	for name, tt := range map[string]struct {
		active, storedCrashes int
		waiting               []uint64
		want                  bool
	}{
		"within the quota":          {active: 1},
		"beyond the quota":          {active: 2, want: true},
		"behind an earlier message": {waiting: []uint64{4}, want: true},
		"ahead of a later message":  {waiting: []uint64{6}},
		"a suspect":                 {active: 2, storedCrashes: 5},
	} {
		o, line := newTestOverflow(tt.waiting...)
		o.countActive(line, tt.active)

		e := messageAt(5).Entry
		e.Deliveries = 1 + tt.storedCrashes
		if got := line.mustDivert(e, line.hasCapacity()); got != tt.want {
			t.Errorf("%s: mustDivert() = %t, want %t", name, got, tt.want)
		}
	}
}

func TestOverflowDeletesOvertakers(t *testing.T) {
	for name, tt := range map[string]struct {
		isPostponed, isLeaving bool
		want                   []uint64
	}{
		"a short wait":   {},
		"a long wait":    {isPostponed: true, want: []uint64{6}},
		"a leaving node": {isPostponed: true, isLeaving: true},
	} {
		o, _ := newTestOverflow(5)
		o.noteAckedMail(4)
		o.noteAckedMail(6)
		if tt.isPostponed {
			o.bySeq[5].postpone(0)
		}

		if got, _ := o.takeOvertakers(!tt.isLeaving); !slices.Equal(got, tt.want) {
			t.Errorf("%s: takeOvertakers() = %v, want %v", name, got, tt.want)
		}
		if _, ok := o.takeOvertakers(!tt.isLeaving); ok {
			t.Errorf("%s: a second deletion starts", name)
		}
	}
}

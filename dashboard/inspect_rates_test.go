package dashboard

import (
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// Rates are what nodes have done between two looks, whatever a node did before it was seen.
func TestRates(t *testing.T) {
	begin := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	old := cluster.Member{ID: "n1", State: cluster.Online, Incarnation: 1, Started: begin.Add(-time.Hour)}
	restarted := old
	restarted.Incarnation, restarted.Started = 2, begin.Add(time.Second)
	type seen struct {
		member cluster.Member
		done   int // -1: no answer
	}
	for name, c := range map[string]struct {
		looks []seen // one each second
		want  float64
	}{
		"steady":                         {[]seen{{old, 1000}, {old, 1010}, {old, 1020}}, 10},
		"it was silent":                  {[]seen{{old, 1000}, {old, -1}, {old, 1020}}, 10},
		"it is silent":                   {[]seen{{old, 1000}, {old, 1010}, {old, -1}}, 5},
		"it answers for the 1st time":    {[]seen{{old, -1}, {old, -1}, {old, 1020}}, 0},
		"it has restarted":               {[]seen{{old, 1000}, {old, 1010}, {restarted, 10}}, 10},
		"it has restarted and is silent": {[]seen{{old, 1000}, {restarted, -1}, {restarted, 10}}, 10},
	} {
		f := rateTracker{samples: []sample{{at: begin}}}
		for i, s := range c.looks {
			var o cluster.Overview
			if s.done >= 0 {
				times := cluster.Histogram{uint64(s.done)}
				o.Reports = []cluster.Report{{Node: "n1", Kinds: []cluster.KindStats{{Kind: "job", Times: times}}}}
			}
			now := begin.Add(time.Duration(i) * time.Second)
			if err := f.addSample(t.Context(), nil, now, cluster.View{Members: []cluster.Member{s.member}}, o); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				f.samples = f.samples[1:] // without the history that the nodes would tell
			}
		}
		if n, k := f.ratesOfNode("n1").perS, f.ratesOfKind("job").perS; n != c.want || k != c.want {
			t.Errorf("%s: the node did %v per second and the kind %v, want %v", name, n, k, c.want)
		}
	}
}

// When a pause ends, the rates are soon those since then, so that the page does not ask for more nodes.
func TestRatesAfterAPause(t *testing.T) {
	begin := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	n1 := cluster.Member{ID: "n1", State: cluster.Online, Incarnation: 1, Started: begin.Add(-time.Hour)}
	f := rateTracker{samples: []sample{{at: begin.Add(-time.Second), paused: 1}}}
	for second, done := range []uint64{1000, 1000, 1000, 1005, 1015, 1025} { // it goes on at 2.5 s
		times := cluster.Histogram{done}
		o := cluster.Overview{
			Kinds:   []cluster.KindOverview{{Kind: "job", Paused: map[bool]int{true: 1}[second < 3]}},
			Reports: []cluster.Report{{Node: "n1", Kinds: []cluster.KindStats{{Kind: "job", Times: times}}}},
		}
		if err := f.addSample(t.Context(), nil, begin.Add(time.Duration(second)*time.Second), cluster.View{Members: []cluster.Member{n1}}, o); err != nil {
			t.Fatal(err)
		}
	}
	if k := f.ratesOfKind("job").perS; k != 10 {
		t.Errorf("2 s after the pause, the kind does %v per second, want 10", k)
	}
	if err := f.addSample(t.Context(), nil, begin.Add(6*time.Second), cluster.View{}, cluster.Overview{}); err != nil || len(f.known) > 0 {
		t.Errorf("of a forgotten node, %v is left (%v)", f.known, err)
	}
}

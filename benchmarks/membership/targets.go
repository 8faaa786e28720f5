package membership

import "github.com/catga/catga-go/benchmarks/internal/bench"

// Targets implements bench.Suite. The thresholds assume 2 cores.
func (s *Suite) Targets() []bench.Target {
	under := func(limit float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Ours < limit }
	}
	upTo := func(n int) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Nodes <= n }
	}
	tail := func(median, p95 float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Ours < median && (r.P95 == nil || *r.P95 < p95) }
	}
	beside := func(r bench.Result) bool { return r.Ratio != nil }
	isAhead := func(r bench.Result) bool { return *r.Ratio < 1 }
	return []bench.Target{
		{Case: caseCrash, Says: "under 0.9 s", Applies: upTo(50), Met: under(0.9)},
		{Case: caseCrash, Says: "under 0.12 of memberlist", Applies: beside, Met: func(r bench.Result) bool { return *r.Ratio < 0.12 }},
		{Case: caseHang, Says: "under 15 s", Applies: upTo(50), Met: under(15)},
		{Case: caseFalseDeaths, Says: "0", Met: func(r bench.Result) bool { return r.Ours == 0 }},
		{Case: caseForm, Says: "under 60 s", Applies: upTo(1000), Met: under(60)},
		{Case: caseJoin, Says: "under 20 ms, p95 under 60 ms", Applies: upTo(50), Met: tail(0.020, 0.060)},
		{Case: caseSeen, Says: "ahead of etcd", Applies: beside, Met: isAhead},
		{Case: caseSeenTail, Says: "ahead of etcd", Applies: beside, Met: isAhead},
		{Case: caseChanges, Says: "5 times etcd", Applies: beside, Met: func(r bench.Result) bool { return *r.Ratio >= 5 }},
		{Case: caseLookup, Says: "under 2 µs", Met: under(2)},
		{Case: caseList, Says: "under 100 µs", Met: under(100)},
		{Case: caseMemory, Says: "under 400 B", Met: under(400)},
		{Case: caseOwnMemory, Says: "under 400 B", Met: under(400)},
		{Case: caseSync, Says: "under 2 s", Met: under(2)},
		{Case: caseSyncGrowth, Says: "under 15 times", Met: under(15)},
		{Case: caseIdle, Says: "at most 2", Met: func(r bench.Result) bool { return r.Ours <= 2 }},
	}
}

package routing

import "github.com/catga/catga-go/benchmarks/internal/bench"

// cases lists the comparisons with plain NATS, in the order in which they run. The failover cases follow them.
var cases = []benchCase{
	calls("call_per_s_1", "calls/s", kindEcho, 1, run.perSecond),
	calls("call_per_s_16", "calls/s", kindEcho, manyCallers, run.perSecond),
	calls("call_p50_us", "us", kindEcho, 1, run.p50),
	calls("call_p99_us", "us", kindMixed, manyCallers, run.p99),
	calls("slow_handler_per_s", "calls/s", kindSlow, manyCallers, run.perSecond),
	jsonCalls("call_json_per_s_16", manyCallers),
	allocs("allocs_per_call"),
	casts("cast_per_s"),
	syncSends("send_sync_per_s"),
	handles("handle_ack_per_s", kindJob),
	handles("handle_ack_16_per_s", kindTask),
	gathers("gather_10_per_s", 1),
	gathers("gather_10_per_s_4", 4),
	syncedHandles("backlog_synced_per_s", kindJob),
	batches("batch_synced_per_s"),
}

// The failover cases, which kill a process.
const (
	caseInFlight = "failover_in_flight_ms"
	caseMoved    = "moved_after_kill_ms"
)

// Targets implements bench.Suite.
func (s *Suite) Targets() []bench.Target {
	atLeast := func(ratio float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Ratio != nil && *r.Ratio >= ratio }
	}
	moreThan := func(least float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Ours > least }
	}
	lessThan := func(most float64) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Samples > 0 && r.Ours < most }
	}
	beside := func(peer string) func(bench.Result) bool {
		return func(r bench.Result) bool { return r.Peer == peer }
	}
	return []bench.Target{
		{Case: "call_per_s_16", Says: "at least 0.9 of raw", Applies: beside(raw), Met: atLeast(0.9)},
		{Case: "call_per_s_16", Says: "at least 0.97 of micro", Applies: beside(micro), Met: atLeast(0.97)},
		{Case: "call_p99_us", Says: "under 5 ms", Met: lessThan(5000)},
		{Case: "send_sync_per_s", Says: "at least 0.9 of raw", Met: atLeast(0.9)},
		{Case: "handle_ack_per_s", Says: "at least 0.8 of raw", Met: atLeast(0.8)},
		{Case: "gather_10_per_s", Says: "at least 0.7 of raw", Met: atLeast(0.7)},
		{Case: "backlog_synced_per_s", Says: "more than 30,000/s", Met: moreThan(30_000)},
		{Case: "batch_synced_per_s", Says: "more than 10,000/s", Met: moreThan(10_000)},
		{Case: caseMoved, Says: "under 1.2 s", Met: lessThan(1200)},
	}
}

package cases_test

import (
	"context"
	"fmt"
	"path"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// countWakeups returns how often each function of the library has resumed from a select or a receive, according to the block
// profile. It cannot see the callbacks of timers.
func countWakeups() map[string]int64 {
	size, _ := runtime.BlockProfile(nil)
	records := make([]runtime.BlockProfileRecord, size+1000)
	size, _ = runtime.BlockProfile(records)

	counts := map[string]int64{}
	for _, r := range records[:size] {
		frames := runtime.CallersFrames(r.Stack())
		operation, _ := frames.Next()
		caller, _ := frames.Next()

		isWait := operation.Function == "runtime.selectgo" || strings.HasPrefix(operation.Function, "runtime.chanrecv")
		isLibrary := strings.Contains(caller.Function, "catga-go/") && !strings.Contains(caller.Function, "natstest")
		if isWait && isLibrary {
			counts[path.Base(caller.Function)] += r.Count
		}
	}
	return counts
}

// The profile covers the whole process, so this test must not be parallel.
func TestIdleNodeSleeps(t *testing.T) {
	const nodes, period, limit = 4, 30 * time.Second, 22
	defer runtime.SetBlockProfileRate(0)

	runSite(t, func(s site) {
		runtime.SetBlockProfileRate(1) // The start of a server resets it.
		for i := range nodes {
			n := s.newNode(fmt.Sprint("n", i))
			cluster.Handle(n, func(context.Context, *cluster.Msg[idleJob]) error { return nil })
			s.check(n.Join(s.ctx))
			for _, to := range []cluster.Target{cluster.Any(), cluster.All(), cluster.Key(n.ID())} {
				s.check(n.Send(s.ctx, to, idleJob{}))
			}
		}
		time.Sleep(period) // The time is fake, and the work is forgotten by then.

		before := countWakeups()
		time.Sleep(period) // The time is fake.
		total := 0.0
		for function, count := range countWakeups() {
			if rate := float64(count-before[function]) / nodes / period.Seconds(); rate > 0 {
				s.Logf("%.1f in %s", rate, function)
				total += rate
			}
		}
		if total == 0 || total > limit {
			s.Errorf("an idle node wakes %.1f times a second, want up to %d", total, limit)
		}
	})
}

// Package conformance runs every delivery path against every behavior, on real nodes and a real NATS server in fake time.
//
// A behavior states one rule, and returns an error if a path does not follow it. The cells in which a path is known to
// differ are listed in differences. Such a cell must still differ, in the way that is listed, so the list cannot go stale.
//
// Run one cell with go test ./integration_test/conformance -run 'TestConformance/poison_message/^Key$'.
//
// A second table runs every exported operation under every trouble of NATS. troubles_test.go has the troubles and the rules,
// operations_test.go the exceptions, and the other operations_*_test.go files the rows. It needs the simulator's runtime:
//
//	go run ./integration_test/simulation/simulate troubles 'EachRequest/jobs.Signal'
package conformance

import (
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// behavior is a row of the table. It has either check or checkAll.
type behavior struct {
	name string
	// quick puts a cheap row in the quick tier. The gate runs all rows.
	quick bool
	// check runs one path in a cluster of its own.
	check func(*lab, path) error
	// checkAll runs all paths in one cluster and returns the results by path. It is for rules that take an hour of fake
	// time, which costs seconds.
	checkAll func(*lab, []path) map[string]error
	// only replaces the columns of a rule about a feature that most paths do not have.
	only []path
}

var behaviors = []behavior{
	{name: "retry", check: checkRetry, quick: true},
	{name: "dead letter", check: checkDeadLetter, quick: true},
	{name: "replay and state.By", check: checkReplayedChange, only: pathsNamed("Key", "Event", "JobKey")},
	{name: "replay and sqltx.Once", check: checkReplayedTransaction, only: append(pathsNamed("Any", "Key", "Event"), foreignPath)},
	{name: "recreated stream and sqltx.Once", check: checkRecreatedStream, only: []path{foreignPath}},
	{name: "failed hook", check: checkFailedHook},
	{name: "failed hook and crash", check: checkFailedHookAndCrash},
	{name: "failed hook and shutdown", check: checkFailedHookAndShutdown},
	{name: "failed hook and poison", check: checkFailedHookAndPoison},
	{name: "duplicate in hook", check: checkDuplicateInHook},
	{name: "snooze", check: checkSnooze, quick: true},
	{name: "pause", check: checkPause, quick: true},
	{name: "pause before a resume", check: checkPauseBeforeResume, only: listJobPaths()},
	{name: "long pause of a workflow", checkAll: checkLongPause, only: listJobPaths()},
	{name: "replacement in an outbox", check: checkReplacementInOutbox, only: pathsNamed("JobAny", "JobKey")},
	{name: "paused neighbor", check: checkPausedNeighbor},
	{name: "slow neighbor", check: checkSlowNeighbor},
	{name: "busy slot", check: checkBusySlot},
	{name: "crash and restart", check: checkRestart, quick: true},
	{name: "crash and failover", check: checkFailover, quick: true},
	{name: "poison message", check: checkPoison},
	{name: "instant poison", check: checkInstantPoison},
	{name: "long handler", check: checkLongHandler},
	{name: "long handler and crash", check: checkLongFailover},
	{name: "full stream", check: checkFullStream},
	{name: "full account", check: checkFullAccount},
	{name: "expiry", checkAll: checkExpiry},
	{name: "expiry and pause", checkAll: checkPausedExpiry},
	{name: "cluster limit", check: checkClusterLimit},
	{name: "conflicting limits", check: checkConflictingLimits},
	{name: "full shared limit", check: checkFullPool},
	{name: "weight", check: checkWeight},
	{name: "weight on a busy machine", check: checkWeightWhenBusy},
	{name: "rate limit", check: checkRateLimit},
	{name: "limits and crash", check: checkLimitsAfterCrash},
	{name: "list and drop", check: checkListAndDrop},
	{name: "skip", check: checkSkip, only: pathsNamed("Event")},
	{name: "skip after a crash", check: checkSkipAfterCrash, only: pathsNamed("Event")},
	{name: "dead letter by an operator", check: checkOperatorDeadLetter},
}

func findDifference(b behavior, p path) (difference, bool) {
	for _, d := range differences {
		if d.behavior == b.name && slices.Contains(strings.Fields(d.paths), p.name) {
			return d, true
		}
	}
	return difference{}, false
}

func TestConformance(t *testing.T) {
	for _, b := range behaviors {
		t.Run(b.name, func(t *testing.T) {
			if !b.quick {
				natstest.Heavy(t)
			}
			paths := paths
			if b.only != nil {
				paths = b.only
			}
			var results map[string]error
			if b.checkAll != nil {
				natstest.Bubble(t, func(t *testing.T) { results = b.checkAll(newLab(t), paths) })
			}
			for _, p := range paths {
				t.Run(p.name, func(t *testing.T) {
					err := results[p.name]
					if b.check != nil {
						natstest.Bubble(t, func(t *testing.T) { err = b.check(newLab(t), p) })
					}
					judge(t, b, p, err)
				})
			}
		})
	}
}

func judge(t *testing.T, b behavior, p path, err error) {
	t.Helper()
	switch d, marked := findDifference(b, p); {
	case !marked && err != nil:
		t.Error(err)
	case marked && err == nil:
		t.Errorf("the path follows the rule now, so remove it from this difference: %s", d.reason)
	case marked && !strings.Contains(err.Error(), d.symptom):
		t.Errorf("the path differs in a new way: %v; want %q, because %s", err, d.symptom, d.reason)
	}
}

func TestDifferencesNameCells(t *testing.T) {
	for _, d := range differences {
		if !slices.ContainsFunc(behaviors, func(b behavior) bool { return b.name == d.behavior }) {
			t.Errorf("there is no behavior %q", d.behavior)
		}
		for name := range strings.FieldsSeq(d.paths) {
			if !slices.ContainsFunc(paths, func(p path) bool { return p.name == name }) {
				t.Errorf("%s: there is no path %q", d.behavior, name)
			}
		}
		if d.symptom == "" || d.reason == "" {
			t.Errorf("%s on %s needs a symptom and a reason", d.behavior, d.paths)
		}
	}
}

package natstest

import (
	"flag"
	"testing"
	"time"
)

// tools/flaky reads these test attributes to decide whether a failed test may run again.
const (
	attrScenario  = "scenario"
	attrViolation = "violation"
)

var seed = flag.Uint64("seed", 1, "the seed of random faults")

// Seed returns the seed for random faults. It is fixed unless -seed sets it, as the hunt does.
func Seed() uint64 { return *seed }

// Scenario marks a test that depends on real time or on random faults, and can therefore fail on a busy machine
// although the code is right. CI reruns a failed scenario alone with the same seed, and reports it as flaky if it then
// passes. Start, StartCluster and Memory call Scenario. The quick tier skips scenarios, and the gate runs them.
func Scenario(t testing.TB) {
	t.Helper()
	if _, ok := t.(*testing.T); !ok {
		return // Benchmarks and servers shared between tests are never rerun.
	}
	deferToGate(t, "scenario")
	t.Attr(attrScenario, "true")
}

// Violationf reports a broken delivery guarantee, such as a lost, duplicated or reordered message, and marks the test
// as failed like t.Errorf. Load cannot excuse such a failure, so CI never reruns the test.
func Violationf(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Attr(attrViolation, "true")
	t.Errorf(format, args...)
}

// inBubble reports whether the caller runs in fake time, which begins in the year 2000.
func inBubble() bool { return time.Now().Year() < 2020 }

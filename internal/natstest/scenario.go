package natstest

import (
	"flag"
	"testing"
	"time"
)

var seed = flag.Uint64("seed", 1, "the seed of random faults")

// Seed returns the seed for random faults. It is fixed unless -seed sets it, as the hunt does.
func Seed() uint64 { return *seed }

// Scenario marks a test that depends on real time or on random faults. Start, StartCluster and Memory call Scenario.
// The quick tier skips scenarios, and the gate runs them.
func Scenario(t testing.TB) {
	t.Helper()
	if _, ok := t.(*testing.T); !ok {
		return // Benchmarks and servers shared between tests are never skipped.
	}
	deferToGate(t, "scenario")
}

// inBubble reports whether the caller runs in fake time, which begins in the year 2000.
func inBubble() bool { return time.Now().Year() < 2020 }

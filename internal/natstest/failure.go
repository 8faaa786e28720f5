package natstest

import (
	"os"
	"testing"
)

// tools/flaky never reruns a failed test. In a first run, for which it sets rerunEnv, Latef and SetupFailedf therefore
// request a rerun with attrRerun instead of failing. They cannot hide an assertion that fails before or after them.
const (
	rerunEnv  = "NATSTEST_MAY_RERUN"
	attrRerun = "rerun"
)

// Latef is t.Errorf for a correct result that has missed a wall-clock bound, as it can on a busy machine. CI reruns the
// test once, unless it also fails in another way. A result that is wrong, early or missing is an ordinary failure, and
// so is a late one in fake time.
func Latef(t testing.TB, format string, args ...any) {
	t.Helper()
	if !mayRerun(t) {
		t.Errorf(format, args...)
		return
	}

	t.Attr(attrRerun, "missed a wall-clock bound")
	t.Logf(format, args...)
}

// SetupFailedf is t.Fatalf for a failure outside the code under test, such as a nats-server that does not start. CI
// reruns the test once, unless it also fails in another way.
func SetupFailedf(t testing.TB, format string, args ...any) {
	t.Helper()
	if !mayRerun(t) {
		t.Fatalf(format, args...)
	}

	t.Attr(attrRerun, "failed in its setup")
	t.Skipf(format, args...)
}

// Violationf is t.Errorf for a broken guarantee, such as a lost, duplicated or reordered message. It labels the
// failure, because such a failure blocks a release even if only the hunt finds it.
func Violationf(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Errorf("guarantee violated: "+format, args...)
}

func mayRerun(t testing.TB) bool {
	_, isTest := t.(*testing.T) // Benchmarks and servers shared between tests are never rerun.
	return isTest && !inBubble() && os.Getenv(rerunEnv) == "true"
}

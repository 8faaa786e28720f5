package natstest

import (
	"flag"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest/machine"
)

// attrDeferred tells tools/flaky that the quick tier has left a test to the gate, and why.
const attrDeferred = "deferred"

// Heavy marks a deterministic test that takes more than about 0.3 s of CPU time. The quick tier skips it, and the gate
// runs it.
func Heavy(t testing.TB) {
	t.Helper()
	deferToGate(t, "heavy")
}

// Simulated marks a test that needs the simulator's runtime, on which fake time covers several servers and passes while a
// goroutine waits for a mutex. The command "simulate troubles" runs such tests.
func Simulated(t testing.TB) {
	t.Helper()
	if !machine.IsSupported {
		t.Skip("this test needs the simulator's runtime: go run ./integration_test/simulation/simulate troubles")
	}
}

func deferToGate(t testing.TB, kind string) {
	t.Helper()
	if inQuickTier() {
		t.Attr(attrDeferred, kind)
		t.Skipf("the quick tier skips %s tests: select this one with -run", kind)
	}
}

// deferExamples leaves the examples to the gate. Most run a server in real time, and an example cannot skip itself.
func deferExamples() {
	if !inQuickTier() {
		return
	}
	skip := flag.Lookup("test.skip").Value
	_ = skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")) // Any string is valid.
}

// collectRarely spends memory to save CPU time in the quick tier. Each bubble begins with an empty heap, which a starting
// server would otherwise have collected several times. Other runs keep the default, because some tests measure memory.
func collectRarely() {
	if inQuickTier() && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(800)
	}
}

var inQuickTier = sync.OnceValue(func() bool {
	var flags []string
	flag.Visit(func(f *flag.Flag) { flags = append(flags, f.Name) })
	build, ok := debug.ReadBuildInfo()
	return testing.Short() || ok && isPlainRun(build, flags)
})

// isPlainRun reports whether a run of the root module's tests asks for nothing in particular. A command with -run, a
// build tag or a flag that the tests define, such as -long or -seed, must not pass by skipping the tests that it is for.
func isPlainRun(build *debug.BuildInfo, flags []string) bool {
	tagged := slices.ContainsFunc(build.Settings, func(s debug.BuildSetting) bool { return s.Key == "-tags" })
	selective := slices.ContainsFunc(flags, func(name string) bool {
		return name == "test.run" || !strings.HasPrefix(name, "test.")
	})
	return build.Main.Path == "github.com/catga/catga-go" && !tagged && !selective
}

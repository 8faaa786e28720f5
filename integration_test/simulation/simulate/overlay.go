package main

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

// patch replaces a text that occurs once in a file of the standard library. In new, $0 stands for old.
type patch struct{ file, old, new string }

// runtimePatches make the Go runtime repeatable inside a synctest bubble, which fakes the clock but not the scheduler.
// They were written for Go 1.26. They also make crypto/rand predictable, so use them for nothing but the simulator.
var runtimePatches = []patch{
	// The seed of the run comes from the environment.
	{"runtime/synctest.go", "func synctestRun(f func()) {", `$0
	simState = 1
	for _, c := range []byte(gogetenv("` + verdict.EnvInterleaving + `")) {
		simState = simState*131 + uint64(c)
	}`},
	// simrand is SplitMix64.
	{"runtime/rand.go", "var readRandomFailed bool", `$0

var simState, simCheap uint64

//go:nosplit
func simrand() uint64 {
	simState += 0x9e3779b97f4a7c15
	z := (simState ^ simState>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}`},
	// Hash keys and the base address of the heap are the same in every run.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:])\n\t$0"},
	// Map iteration and math/rand follow the seed.
	{"runtime/rand.go", "func rand() uint64 {", `$0
	if getg().bubble != nil {
		return simrand()
	}`},
	// The caches of type assertions grow at random, which moves other objects and reorders maps with pointers as keys.
	{"runtime/rand.go", "func cheaprand() uint32 {", `$0
	if getg().bubble != nil {
		simCheap = simCheap*6364136223846793005 + 1442695040888963407
		return uint32(simCheap >> 32)
	}`},
	// The seed orders the cases of a select, and the timers that expire together.
	{"runtime/select.go", "j := cheaprandn(uint32(norder + 1))", `$0
		if getg().bubble != nil {
			j = uint32(simrand() % uint64(norder+1))
		}`},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simrand())"},
	// No timer of the wall clock fires. nats-server has one that measures its CPU usage.
	{"runtime/time.go", "func (ts *timers) check(now int64, bubble *synctestBubble) (rnow, pollUntil int64, ran bool) {", `$0
	if simState != 0 && bubble == nil {
		return now, 0, false
	}`},
	// The wall clock preempts no goroutine.
	{"runtime/proc.go", "func retake(now int64) uint32 {", `$0
	if simState != 0 {
		return 0
	}`},
	{"runtime/proc.go", "pp.schedtick%61 == 0 && !sched.runq.empty()", "simState == 0 && $0"},
	// The seed decides whether a goroutine that is woken runs next or last.
	{"runtime/proc.go", "randomizeScheduler && next && randn(2) == 0", "simState != 0 && next && (gp.bubble == nil || simrand()%4 == 0)"},
	// Fake time passes while a goroutine waits for a mutex, whose holder may be waiting for the network.
	{"runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{", `$0
	waitReasonSyncMutexLock:    true,
	waitReasonSyncRWMutexLock:  true,
	waitReasonSyncRWMutexRLock: true,`},
	// The starvation mode of sync.Mutex depends on the wall clock.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", `$0
	if simState != 0 {
		return 1
	}`},
	// The IDs of messages and inboxes come from crypto/rand.
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {", `var simState atomic.Uint64

$0
	for i := range b {
		z := simState.Add(0x9e3779b97f4a7c15)
		z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
		b[i] = byte((z ^ z>>27) * 0x94d049bb133111eb >> 56)
	}
}

func _(b []byte) {`},
}

// patchRuntime adds patched copies of the installed toolchain's files to an overlay.
func patchRuntime(files overlay, goroot string) error {
	for _, p := range runtimePatches {
		path := filepath.Join(goroot, "src", p.file)
		text, err := files.read(path)
		if err != nil {
			return err
		}
		if strings.Count(text, p.old) != 1 {
			return fmt.Errorf("%s does not contain %q exactly once", p.file, p.old)
		}
		files[path] = strings.Replace(text, p.old, strings.ReplaceAll(p.new, "$0", p.old), 1)
	}
	return nil
}

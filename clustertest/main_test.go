package clustertest_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// fake is a test without a test. It ends with end.
type fake struct {
	testing.TB
	ctx      context.Context
	failed   bool
	log      string
	cleanups []func()
}

func (f *fake) Helper()                  {}
func (f *fake) Context() context.Context { return f.ctx }
func (f *fake) Failed() bool             { return f.failed }
func (f *fake) Cleanup(do func())        { f.cleanups = append(f.cleanups, do) }
func (f *fake) Log(args ...any)          { f.log += fmt.Sprintln(args...) }

func (f *fake) Error(args ...any) {
	f.failed = true
	f.Log(args...)
}

func (f *fake) Fatal(args ...any) {
	f.Error(args...)
	runtime.Goexit()
}

func (f *fake) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

func (f *fake) end() {
	for len(f.cleanups) > 0 {
		last := len(f.cleanups) - 1
		do := f.cleanups[last]
		f.cleanups = f.cleanups[:last]
		do()
	}
}

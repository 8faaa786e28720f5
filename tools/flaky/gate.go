package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// The budgets bound the CPU time of the quick tier, without compiling and linking. Unlike elapsed time, CPU time changes
// little on a busy machine. They are at least twice the usual figures, to allow for slower processors.
const (
	packageBudget = 60 * time.Second
	totalBudget   = 180 * time.Second
)

// runGate runs the quick tier of the packages, and then the tests that it has deferred. It reuses the binaries of the
// quick tier, so that the scenarios compete with neither the linker nor a CPU-bound test.
func runGate(args []string, out, report io.Writer) error {
	dir, err := os.MkdirTemp(os.Getenv("GOTMPDIR"), "flaky-") // Hard links need the file system that go test builds in.
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	packages, flags := splitArgs(args)
	start := time.Now()
	quick, err := collectResults(goTest(packages, flags, []string{fmt.Sprintf("-exec='%s' keep '%s'", self, dir)}), firstRun, out)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "quick tier: %s in %.0f s\n", quick, time.Since(start).Seconds())
	binaries, err := loadBinaries(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(quick.checkFailures(), quick.checkPackagesRan(), checkBudgets(binaries, out)); err != nil {
		return err
	}
	batches, err := planBatches(binaries, quick.deferred)
	if err != nil {
		return err
	}
	batches[kindHeavy] = slices.DeleteFunc(batches[kindHeavy], func(b batch) bool {
		return slices.Contains(strings.Fields(os.Getenv("FLAKY_SKIP_HEAVY")), b.binary.Package)
	})
	all := quick
	for _, kind := range []string{kindHeavy, kindScenario} {
		start := time.Now()
		r, err := runBatches(batches[kind], out)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s tests: %s in %.0f s\n", kind, r, time.Since(start).Seconds())
		all.add(r)
	}
	return judgeRun(all, flags, out, report)
}

func checkBudgets(binaries []binary, out io.Writer) error {
	var errs []error
	check := func(name string, used, budget time.Duration) {
		if used > budget {
			errs = append(errs, fmt.Errorf("the quick tests of %s took %.0f s of CPU time, and the budget is %.0f s: "+
				"mark the slowest with natstest.Heavy", name, used.Seconds(), budget.Seconds()))
		}
	}
	var total, most time.Duration
	for _, b := range binaries {
		check(b.Package, b.CPU, packageBudget)
		total += b.CPU
		most = max(most, b.CPU)
	}
	check("all packages", total, totalBudget)
	fmt.Fprintf(out, "quick tier: %.0f s of CPU time, at most %.0f s in one package\n", total.Seconds(), most.Seconds())
	return errors.Join(errs...)
}

// batch is a set of tests that run in one process.
type batch struct {
	binary binary
	tests  []string
}

// planBatches groups the deferred tests by kind and package. Examples count as scenarios.
func planBatches(binaries []binary, deferred []deferral) (map[string][]batch, error) {
	batches := map[string][]batch{}
	for _, b := range binaries {
		examples, err := b.listExamples()
		if err != nil {
			return nil, err
		}
		byKind := map[string][]string{kindScenario: examples}
		for _, d := range deferred {
			if d.pkg == b.Package {
				byKind[d.kind] = append(byKind[d.kind], d.test)
			}
		}
		for kind, tests := range byKind {
			if len(tests) > 0 {
				batches[kind] = append(batches[kind], batch{b, tests})
			}
		}
	}
	return batches, nil
}

// runBatches runs one batch per processor at a time.
func runBatches(batches []batch, out io.Writer) (*results, error) {
	// Long batches should start first, and the cost of a package's quick tier is the best estimate at hand.
	slices.SortFunc(batches, func(a, b batch) int { return cmp.Compare(b.binary.CPU, a.binary.CPU) })
	var (
		running sync.WaitGroup
		mu      sync.Mutex // guards all, errs and out
		all     results
		errs    []error
	)
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for _, b := range batches {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			var log strings.Builder
			r, err := b.binary.runTests(b.tests, &log)
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprint(out, &log)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", b.binary.Package, err))
				return
			}
			all.add(r)
		})
	}
	running.Wait()
	return &all, errors.Join(errs...)
}

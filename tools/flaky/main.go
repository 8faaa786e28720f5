// Flaky runs go test and tells flaky tests from real failures.
//
//	flaky [-flag=value ...] ./package ...
//	flaky gate [-skip-heavy=./directory ...] [-flag=value ...] ./package ...
//	flaky slow [-flag=value ...] ./directory ...
//
// Flags go to go test and must be single arguments (-run=X, not -run X). A failed real-time test (natstest.Scenario) or
// example is rerun alone, with the same flags, at most twice. If it passes, it is reported as flaky and does
// not fail the run. Nothing else is rerun: not an ordinary test, a lost, duplicated or reordered message
// (natstest.Violationf), a data race, a panic, a goroutine leak or a build error. A run in which no test ran fails
// too.
//
// The gate command runs the quick tier and checks its CPU time. It then runs the tests that the quick tier has skipped:
// first the heavy ones (natstest.Heavy), and then the scenarios and examples. Its flags should be build flags. It fails
// for a package whose quick tier skips every case, because go test prints "ok" for that. -skip-heavy leaves out the
// heavy tests of a package.
//
// The slow command runs only the tests that -long adds or changes (natstest.Slow, natstest.Long), one package at a time.
//
// If FLAKY_LOGS names a directory, the whole log of every failure is kept there, whether or not a rerun passes. If
// FLAKY_REPORT names a file, the flaky tests are listed in it.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	maxReruns = 2

	// maxFlakyTests bounds the time spent on reruns. More failures than this point to a bug rather than to load.
	maxFlakyTests = 15
)

func main() {
	var report strings.Builder
	err := run(os.Args[1:], os.Stdout, &report)
	if path := os.Getenv("FLAKY_REPORT"); path != "" && report.Len() > 0 {
		err = errors.Join(err, appendFile(path, report.String()))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "flaky:", err)
		os.Exit(1)
	}
}

// run runs the tests that args select, prints their progress to out, and describes the flaky ones in report.
func run(args []string, out, report io.Writer) error {
	switch {
	case len(args) > 0 && args[0] == "gate":
		return runGate(args[1:], out, report)
	case len(args) > 0 && args[0] == "slow":
		return runSlow(args[1:], out, report)
	case len(args) > 2 && args[0] == "keep":
		return keepBinary(args[1], args[2], args[3:])
	}
	packages, flags := splitArgs(args)
	first, err := goTest(slices.Concat(packages, flags), out)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, first)
	return rerunFailures(first, flags, out, report)
}

func splitArgs(args []string) (packages, flags []string) {
	for _, arg := range args {
		if strings.HasPrefix(arg, "-") {
			flags = append(flags, arg)
		} else {
			packages = append(packages, arg)
		}
	}
	return packages, flags
}

// rerunFailures returns an error unless every failure of the first run turns out to be flaky.
func rerunFailures(first *results, flags []string, out, report io.Writer) error {
	if err := first.definiteFailure(); err != nil {
		return err
	}
	if len(first.failures) > maxFlakyTests {
		return fmt.Errorf("%d tests failed, which is too many to blame on load", len(first.failures))
	}
	for _, f := range first.failures {
		rerun := slices.Concat([]string{f.pkg}, flags, []string{"-count=1", "-run=^" + regexp.QuoteMeta(f.test) + "$"})
		reruns, err := rerunUntilPass(rerun, out)
		if err != nil {
			return fmt.Errorf("%s: %w", f.test, err)
		}
		fmt.Fprintf(out, "FLAKY %s %s\n", f.pkg, f.test)
		fmt.Fprintf(report, "FLAKY, failed in %d of %d runs: go test %s\n", reruns, reruns+1, strings.Join(rerun, " "))
	}
	return nil
}

// rerunUntilPass returns the number of runs that it took for a test to pass.
func rerunUntilPass(args []string, out io.Writer) (int, error) {
	for n := 1; n <= maxReruns; n++ {
		fmt.Fprintf(out, "rerun %d of %d: go test %s\n", n, maxReruns, strings.Join(args, " "))
		r, err := goTest(args, out)
		if err != nil {
			return 0, err
		}
		if err := r.definiteFailure(); err != nil {
			return 0, err
		}
		if len(r.failures) == 0 {
			return n, nil
		}
	}
	return 0, fmt.Errorf("failed %d more times when run alone", maxReruns)
}

func goTest(args []string, out io.Writer) (*results, error) {
	return collectResults(exec.Command("go", append([]string{"test", "-json"}, args...)...), out)
}

// collectResults runs a command that prints the events of go test -json.
func collectResults(cmd *exec.Cmd, out io.Writer) (*results, error) {
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	r, err := readResults(events, out)
	if err != nil {
		return nil, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	if err := cmd.Wait(); err != nil && len(r.failures) == 0 {
		return nil, fmt.Errorf("go test: %w", err)
	}
	return r, keepLogs(os.Getenv("FLAKY_LOGS"), cmd, r.failures)
}

// keepLogs appends the log of each failure to a file in dir that is named after the test. An empty dir keeps nothing.
func keepLogs(dir string, cmd *exec.Cmd, failures []failure) error {
	if dir == "" || len(failures) == 0 {
		return nil
	}
	errs := []error{os.MkdirAll(dir, 0o700)}
	for _, f := range failures {
		name := filepath.Base(f.pkg) + "-" + cmp.Or(f.test, "package") + ".log"
		errs = append(errs, appendFile(filepath.Join(dir, name), fmt.Sprintf("$ %s\n%s", cmd, f.log)))
	}
	return errors.Join(errs...)
}

func appendFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

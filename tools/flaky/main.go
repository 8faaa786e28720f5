// Flaky runs go test and reruns only the tests that a busy machine has kept from a verdict.
//
//	flaky [-flag=value ...] ./package ...
//	flaky gate [-flag=value ...] ./package ...
//
// Flags go to go test and must be single arguments (-run=X, not -run X). A test that fails is never rerun. A test whose
// only problem is its setup (natstest.SetupFailedf) or a wall-clock bound (natstest.Latef) is rerun once, alone and with
// the same flags, and must then pass. A run in which no test ran fails too.
//
// The gate command runs the quick tier and checks its CPU time. It then runs the tests that the quick tier has skipped:
// first the heavy ones (natstest.Heavy), and then the scenarios and examples. Its flags should be build flags. It fails
// for a package whose quick tier skips every case, because go test prints "ok" for that. It leaves out the heavy tests of
// the packages whose import paths are in FLAKY_SKIP_HEAVY.
//
// If FLAKY_LOGS names a directory, the whole log of every failure is kept there, whether or not a rerun passes. If
// FLAKY_REPORT names a file, the reruns are listed in it.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// maxReruns bounds the number of tests that are rerun. More than this point to a bug rather than to load.
const maxReruns = 15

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

// run runs the tests that args select, prints their progress to out, and lists the reruns in report.
func run(args []string, out, report io.Writer) error {
	switch {
	case len(args) > 0 && args[0] == "gate":
		return runGate(args[1:], out, report)
	case len(args) > 2 && args[0] == "keep":
		return keepBinary(args[1], args[2], args[3:])
	}
	packages, flags := splitArgs(args)
	first, err := collectResults(goTest(packages, flags), firstRun, out)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, first)
	return judgeRun(first, flags, out, report)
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

// judgeRun returns an error if a test has failed, or has requested a rerun and does not pass it.
func judgeRun(first *results, flags []string, out, report io.Writer) error {
	if err := first.checkFailures(); err != nil {
		return err
	}
	if len(first.reruns) > maxReruns {
		return fmt.Errorf("%d tests need a rerun, which is too many to blame on load", len(first.reruns))
	}

	for _, f := range first.reruns {
		cmd := goTest([]string{f.pkg}, flags, []string{"-run=" + narrowPattern(flags, f.test)})
		fmt.Fprintf(io.MultiWriter(out, report), "RERUN: %s %s %s\n", f.pkg, f.test, f.reason)
		second, err := collectResults(cmd, lastRun, out)
		if err != nil {
			return err
		}
		if err := second.checkFailures(); err != nil {
			return err
		}
	}
	return nil
}

// narrowPattern returns a -run pattern for one test, which keeps the subtests that the flags select.
func narrowPattern(flags []string, test string) string {
	for _, flag := range flags {
		if subtests, ok := strings.CutPrefix(flag, "-run="+test+"/"); ok {
			return "^" + test + "$/" + subtests
		}
	}
	return "^" + test + "$"
}

func goTest(args ...[]string) *exec.Cmd {
	return exec.Command("go", append([]string{"test", "-json"}, slices.Concat(args...)...)...)
}

// collectResults runs a command that prints the events of go test -json. attempt is firstRun or lastRun.
func collectResults(cmd *exec.Cmd, attempt string, out io.Writer) (*results, error) {
	cmd.Env = append(cmd.Environ(), attempt)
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
	return r, keepLogs(os.Getenv("FLAKY_LOGS"), cmd, slices.Concat(r.failures, r.reruns))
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

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Package natstest sets these test attributes.
const (
	attrScenario  = "scenario"
	attrViolation = "violation"
	attrDeferred  = "deferred"
)

// These are the values of attrDeferred.
const (
	kindHeavy    = "heavy"
	kindScenario = "scenario"
)

// maxLogLines is how much of a failed test's log is printed. Server logs can run to megabytes.
const maxLogLines = 300

// crash matches the report of a data race or a panic, also indented, as in the log of a child process.
var crash = regexp.MustCompile(`(?m)^\s*(WARNING: DATA RACE|panic: |fatal error: )`)

// event is a line of go test -json. See go doc test2json.
type event struct {
	Action, Package, Test, Output, Key, Value string
}

// failure is a failed top-level test, or a package that failed outside its tests.
type failure struct {
	pkg, test string
	log       string
	definite  string // why a rerun cannot excuse the failure; empty if it can
}

// deferral is a top-level test that the quick tier has skipped, in whole or in part.
type deferral struct{ pkg, test, kind string }

// results is the outcome of one go test command.
type results struct {
	passed     int
	skipped    int
	failures   []failure
	deferred   []deferral
	allSkipped []string // the packages that passed after skipping every case
}

func (r *results) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d skipped", r.passed, len(r.failures), r.skipped)
}

func (r *results) add(other *results) {
	r.passed += other.passed
	r.skipped += other.skipped
	r.failures = append(r.failures, other.failures...)
}

// definiteFailure returns an error if no rerun can make the run pass.
func (r *results) definiteFailure() error {
	var errs []error
	for _, f := range r.failures {
		if f.definite != "" {
			errs = append(errs, fmt.Errorf("%s: %s", strings.TrimSpace(f.pkg+" "+f.test), f.definite))
		}
	}
	if r.passed == 0 && len(r.failures) == 0 {
		errs = append(errs, errors.New("no test ran"))
	}
	return errors.Join(errs...)
}

// checkPackagesRan returns an error if a package has passed without running any of its cases.
func (r *results) checkPackagesRan() error {
	if len(r.allSkipped) == 0 {
		return nil
	}
	return fmt.Errorf("every case of %s was skipped: add a quick case, or a build tag and a step in .ci/steps",
		strings.Join(r.allSkipped, ", "))
}

// testRun collects the events of a top-level test and its subtests.
type testRun struct {
	log       strings.Builder
	scenarios []string // the tests and subtests that are marked as scenarios
	failed    []string
	violation bool
	deferred  string // the kind; a test with subtests of both kinds is a scenario
}

// isBelow reports whether the test name is a subtest of parent.
func isBelow(name, parent string) bool { return strings.HasPrefix(name, parent+"/") }

// definite returns why the failure of the test cannot be blamed on load, or "" if it can.
func (t *testRun) definite() string {
	switch {
	case t.violation:
		return "a delivery guarantee was violated"
	case crash.MatchString(t.log.String()):
		return "data race or panic"
	}
	for _, name := range t.failed {
		excused := strings.HasPrefix(name, "Example")
		for _, scenario := range t.scenarios {
			excused = excused || name == scenario || isBelow(name, scenario)
		}
		for _, other := range t.failed {
			excused = excused || isBelow(other, name) // A parent fails with its subtest, which is judged by itself.
		}
		if !excused {
			return "failed, and does not depend on real time"
		}
	}
	return ""
}

// packageRun collects the events of a package.
type packageRun struct {
	log        strings.Builder // output that belongs to no test
	running    map[string]*testRun
	failures   int
	skipped    []string // tests and subtests
	hasRunCase bool     // whether a test has passed that is more than the parent of skipped ones
}

// recordOutcome notes whether a test or a subtest has run. Subtests end before their parent.
func (p *packageRun) recordOutcome(e event) {
	switch {
	case e.Action == "skip":
		p.skipped = append(p.skipped, e.Test)
	case e.Action == "pass" && !p.hasRunCase:
		p.hasRunCase = !slices.ContainsFunc(p.skipped, func(name string) bool { return isBelow(name, e.Test) })
	}
}

// readResults consumes the output of go test -json and prints roughly what go test prints without -json.
func readResults(events io.Reader, out io.Writer) (*results, error) {
	r := &results{}
	packages := map[string]*packageRun{}
	for dec := json.NewDecoder(events); ; {
		var e event
		if err := dec.Decode(&e); errors.Is(err, io.EOF) {
			return r, nil
		} else if err != nil {
			return nil, fmt.Errorf("read the output of go test: %w", err)
		}
		if e.Package == "" {
			fmt.Fprint(out, e.Output) // Build errors have no package.
			continue
		}
		if packages[e.Package] == nil {
			packages[e.Package] = &packageRun{running: map[string]*testRun{}}
		}
		if e.Test == "" {
			r.addPackageEvent(packages[e.Package], e, out)
		} else {
			r.addTestEvent(packages[e.Package], e, out)
		}
	}
}

func (r *results) addTestEvent(p *packageRun, e event, out io.Writer) {
	top, _, isSubtest := strings.Cut(e.Test, "/")
	t := p.running[top]
	if t == nil && e.Action != "run" {
		p.log.WriteString(e.Output) // test2json attributes late output to the test that finished last.
		return
	}
	if t == nil {
		t = &testRun{}
		p.running[top] = t
	}
	switch {
	case e.Action == "output" && !strings.HasPrefix(e.Output, "=== "):
		t.log.WriteString(e.Output)
	case e.Action == "attr" && e.Key == attrScenario:
		t.scenarios = append(t.scenarios, e.Test)
	case e.Action == "attr" && e.Key == attrViolation:
		t.violation = true
	case e.Action == "attr" && e.Key == attrDeferred && t.deferred != kindScenario:
		t.deferred = e.Value
	case e.Action == "fail":
		t.failed = append(t.failed, e.Test)
	}
	p.recordOutcome(e)
	if isSubtest {
		return
	}
	switch e.Action {
	case "pass":
		r.passed++
	case "skip":
		r.skipped++
	case "fail":
		f := failure{pkg: e.Package, test: top, log: t.log.String(), definite: t.definite()}
		r.failures = append(r.failures, f)
		p.failures++
		fmt.Fprint(out, shorten(f.log))
	default:
		return
	}
	if t.deferred != "" {
		r.deferred = append(r.deferred, deferral{e.Package, top, t.deferred})
	}
	delete(p.running, top)
}

func (r *results) addPackageEvent(p *packageRun, e event, out io.Writer) {
	switch e.Action {
	case "output":
		p.log.WriteString(e.Output)
		if strings.HasPrefix(e.Output, "ok  ") {
			fmt.Fprint(out, e.Output)
		}
	case "pass":
		if len(p.skipped) > 0 && !p.hasRunCase {
			r.allSkipped = append(r.allSkipped, e.Package)
		}
	case "fail":
		reason := ""
		var unfinished strings.Builder
		for name, t := range p.running {
			reason = "the test binary exited while tests were running"
			fmt.Fprintf(out, "--- UNFINISHED: %s\n%s", name, shorten(t.log.String()))
			unfinished.WriteString(t.log.String())
		}
		fmt.Fprint(out, shorten(p.log.String()))
		if crash.MatchString(p.log.String()) {
			reason = "data race or panic"
		}
		if reason != "" || p.failures == 0 {
			log := unfinished.String() + p.log.String()
			r.failures = append(r.failures, failure{pkg: e.Package, log: log, definite: cmp.Or(reason, "failed outside its tests")})
		}
	}
}

var failureLine = regexp.MustCompile(`_test\.go:\d+: |--- FAIL|^panic: `)

// shorten keeps the beginning and the end of a long log, and the first failures in between.
func shorten(log string) string {
	lines := strings.SplitAfter(log, "\n")
	if len(lines) <= maxLogLines {
		return log
	}
	head, tail := lines[:maxLogLines*2/3], lines[len(lines)-maxLogLines/3:]
	var failures []string
	for _, line := range lines[len(head) : len(lines)-len(tail)] {
		if len(failures) < maxLogLines/10 && failureLine.MatchString(line) {
			failures = append(failures, line)
		}
	}
	gap := fmt.Sprintf("... %d lines omitted ...\n", len(lines)-maxLogLines-len(failures))
	return strings.Join(slices.Concat(head, failures, []string{gap}, tail), "")
}

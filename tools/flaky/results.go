package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// These environment variables tell package natstest whether a test may request a rerun instead of failing.
const (
	firstRun = "NATSTEST_MAY_RERUN=true"
	lastRun  = "NATSTEST_MAY_RERUN=false"
)

// Package natstest sets these test attributes.
const (
	attrRerun    = "rerun"
	attrDeferred = "deferred"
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
type failure struct{ pkg, test, reason, log string }

// deferral is a top-level test that the quick tier has skipped, in whole or in part.
type deferral struct{ pkg, test, kind string }

// results is the outcome of one go test command.
type results struct {
	passed     int
	skipped    int
	failures   []failure
	reruns     []failure // the tests that have requested a rerun instead of failing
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
	r.reruns = append(r.reruns, other.reruns...)
}

// checkFailures returns an error if a test has failed or none has run.
func (r *results) checkFailures() error {
	var errs []error
	for _, f := range r.failures {
		errs = append(errs, fmt.Errorf("%s %s", strings.TrimSpace(f.pkg+" "+f.test), f.reason))
	}
	if r.passed+len(r.failures)+len(r.reruns) == 0 {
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
	log      strings.Builder
	rerun    string // why the test has requested a rerun
	deferred string // the kind; a test with subtests of both kinds is a scenario
}

// packageRun collects the events of a package.
type packageRun struct {
	log        strings.Builder // output that belongs to no test
	running    map[string]*testRun
	skipped    []string // tests and subtests
	hasRunCase bool     // whether a test has passed that is more than the parent of skipped ones
}

// recordOutcome notes whether a test or a subtest has run. Subtests end before their parent.
func (p *packageRun) recordOutcome(e event) {
	switch {
	case e.Action == "skip":
		p.skipped = append(p.skipped, e.Test)
	case e.Action == "pass" && !p.hasRunCase:
		p.hasRunCase = !slices.ContainsFunc(p.skipped, func(name string) bool { return strings.HasPrefix(name, e.Test+"/") })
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
	case e.Action == "attr" && e.Key == attrRerun:
		t.rerun = e.Value
	case e.Action == "attr" && e.Key == attrDeferred && t.deferred != kindScenario:
		t.deferred = e.Value
	}
	p.recordOutcome(e)
	if isSubtest || !slices.Contains([]string{"pass", "skip", "fail"}, e.Action) {
		return
	}

	log := t.log.String()
	switch {
	case e.Action == "fail", t.rerun != "" && crash.MatchString(log):
		r.failures = append(r.failures, failure{e.Package, top, "failed", log})
		fmt.Fprint(out, shorten(log))
	case t.rerun != "":
		r.reruns = append(r.reruns, failure{e.Package, top, t.rerun, log})
		fmt.Fprint(out, shorten(log))
	case e.Action == "pass":
		r.passed++
	default:
		r.skipped++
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
		for name, t := range p.running {
			r.failures = append(r.failures, failure{e.Package, name, "did not finish", t.log.String()})
			fmt.Fprintf(out, "--- UNFINISHED: %s\n%s", name, shorten(t.log.String()))
		}
		fmt.Fprint(out, shorten(p.log.String()))
		if !slices.ContainsFunc(r.failures, func(f failure) bool { return f.pkg == e.Package }) {
			r.failures = append(r.failures, failure{e.Package, "", "failed outside its tests", p.log.String()})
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

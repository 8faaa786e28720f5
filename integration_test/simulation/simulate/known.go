package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

// A known failure is a program in testdata/known that breaks a rule because of a fault that is not fixed yet. It excuses
// nothing but itself: a seed that breaks the same rule still fails. Once it is fixed, it becomes a regression case.

// maxKnown caps the number of known failures. A test compares it with the git history, so it can only be lowered.
const maxKnown = 2

const (
	// maxSpareKnown is by how much maxKnown may exceed the number of known failures. Any further fix lowers the cap.
	maxSpareKnown = 2
	// maxKnownOps is how many operations a program may have to count as shrunk.
	maxKnownOps = 20

	// Any change to Catga can reorder a run, so a known failure must not depend on one interleaving. It is admitted if
	// it shows in minAdmissionFailures of admissionRuns, and counts as fixed if it shows in none of confirmationRuns. A
	// failure that shows in a quarter of all interleavings is mistaken for fixed once in 30 million replays.
	admissionRuns        = 12
	minAdmissionFailures = 6
	confirmationRuns     = 60
)

// runner runs programs, as [verdict.Worker] does.
type runner interface {
	Run(context.Context, program.Program) (verdict.Verdict, error)
}

// locateKnown returns the directory of the known failures.
func locateKnown(root string) string { return filepath.Join(locateRegressions(root), "known") }

// checkKnown returns the reasons why a set of programs cannot be the known failures.
func checkKnown(known, regressions map[string]program.Program) error {
	var errs []error
	if len(known) > maxKnown {
		errs = append(errs, fmt.Errorf("at most %d failures may be known, not %d: fix one first", maxKnown, len(known)))
	}
	for name, p := range known {
		if p.Breaks == "" || p.Cause == "" {
			errs = append(errs, fmt.Errorf("%s needs the fields Breaks and Cause", name))
		}
		if v := (verdict.Violation{Rule: p.Breaks}); v.IsCritical() || v.IsMissingVerdict() {
			errs = append(errs, fmt.Errorf("%s breaks %s, which cannot be tolerated: fix it", name, p.Breaks))
		}
		if len(p.Ops) > maxKnownOps {
			errs = append(errs, fmt.Errorf("%s has %d operations: shrink it to at most %d", name, len(p.Ops), maxKnownOps))
		}
		for fixedName, fixed := range regressions {
			if fixedName == name || fixed.Seed == p.Seed && fixed.Breaks == p.Breaks {
				errs = append(errs, fmt.Errorf("%s has the name, or the seed and rule, of the regression case %s: "+
					"a fixed failure cannot become known again", name, fixedName))
			}
		}
	}
	return errors.Join(errs...)
}

// confirmAllKnown checks that every known failure still fails.
func (s *session) confirmAllKnown(ctx context.Context, worker runner) error {
	known, err := readCases(locateKnown(s.root))
	if err != nil {
		return err
	}
	errs := make([]error, len(known))
	slots := make(chan struct{}, max(s.parallel, 1))
	var workers sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(known)) {
		slots <- struct{}{}
		workers.Go(func() {
			errs[i] = s.confirmKnown(ctx, worker, name, known[name])
			<-slots
		})
	}
	workers.Wait()
	return errors.Join(errs...)
}

// confirmKnown tries one interleaving after another until a known failure shows. That usually takes one run.
func (s *session) confirmKnown(ctx context.Context, worker runner, name string, p program.Program) error {
	for runs := 1; runs <= confirmationRuns; runs++ {
		shows, err := s.replayKnown(ctx, worker, name, p)
		if err != nil {
			return err
		}
		if shows {
			fmt.Printf("known failure %s: breaks %s in run %d\n", name, p.Breaks, runs)
			return nil
		}
		p.Interleaving++
	}
	return fmt.Errorf("in none of %d interleavings does the known failure %s break %s and no other rule: if it is fixed, "+
		"move its file from testdata/known to testdata", confirmationRuns, name, p.Breaks)
}

// replayKnown reports whether a run breaks the rule of a known failure and no other. Other violations are printed, and
// only a critical one is an error, because a rare interleaving must not fail an unrelated change.
func (s *session) replayKnown(ctx context.Context, worker runner, name string, p program.Program) (bool, error) {
	v, err := worker.Run(ctx, p)
	if err != nil {
		return false, err
	}
	_, shows := v.Find(p.Breaks)
	v.Violations = slices.DeleteFunc(v.Violations, func(v verdict.Violation) bool { return v.Rule == p.Breaks })
	if len(v.Violations) == 0 {
		return shows, nil
	}
	s.reportFailure(name, p, v)
	if slices.ContainsFunc(v.Violations, verdict.Violation.IsCritical) {
		return false, fmt.Errorf("the known failure %s also breaks %v", name, listRules(v.Violations))
	}
	return false, nil
}

// admit adds a shrunk program to the known failures.
func admit(ctx context.Context, s *session, args []string) error {
	name := s.flags.String("name", "", "the `name` of the file in testdata/known, such as drop-misses-job")
	cause := s.flags.String("cause", "", "what Catga does wrong; by default, the `text` in the file")
	p, err := s.loadProgram(args)
	if err != nil {
		return err
	}
	if *cause != "" {
		p.Cause = *cause
	}
	if err := s.checkAdmission(*name, p); err != nil {
		return err
	}
	worker, err := s.buildWorker(ctx)
	if err != nil {
		return err
	}
	if p.Interleaving, err = s.findReliableInterleaving(ctx, worker, *name, p); err != nil {
		return err
	}
	if err := os.MkdirAll(locateKnown(s.root), 0o755); err != nil {
		return err
	}
	path := filepath.Join(locateKnown(s.root), *name+".json")
	if err := os.WriteFile(path, []byte(p.String()), 0o644); err != nil {
		return err
	}
	fmt.Println("saved as", path)
	return nil
}

// checkAdmission applies the checks that need no run. A program may replace a known failure of the same name.
func (s *session) checkAdmission(name string, p program.Program) error {
	if !regexp.MustCompile(`^[a-z][a-z0-9-]*$`).MatchString(name) {
		return errors.New("-name needs lowercase letters, digits and hyphens, as in drop-misses-job")
	}
	known, err := readCases(locateKnown(s.root))
	if err != nil {
		return err
	}
	regressions, err := readCases(locateRegressions(s.root))
	if err != nil {
		return err
	}
	known[name] = p
	return checkKnown(known, regressions)
}

// findReliableInterleaving returns the first interleaving in which a failure shows, provided that it shows in enough.
func (s *session) findReliableInterleaving(ctx context.Context, worker runner, name string, p program.Program) (uint64, error) {
	var failing []uint64
	for range admissionRuns {
		shows, err := s.replayKnown(ctx, worker, name, p)
		if err != nil {
			return 0, err
		}
		if shows {
			failing = append(failing, p.Interleaving)
		}
		if len(failing) == minAdmissionFailures {
			return failing[0], nil
		}
		p.Interleaving++
	}
	return 0, fmt.Errorf("the program breaks %s alone in %d of %d interleavings, but needs %d: "+
		"repeat the operations that race, or widen their window with a slower link",
		p.Breaks, len(failing), admissionRuns, minAdmissionFailures)
}

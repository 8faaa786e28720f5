package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

func huntPlantedBugs(ctx context.Context, s *session, args []string) error {
	maxSeeds := s.flags.Uint64("n", 40, "how many seeds a bug may survive")
	if err := s.flags.Parse(args); err != nil {
		return err
	}
	hunted, err := selectBugs(s.flags.Args())
	if err != nil {
		return err
	}
	worker, err := s.buildWorker(ctx, bugs...) // With all of them, the build cache serves any selection.
	if err != nil {
		return fmt.Errorf("cannot build Catga with the planted bugs: %w", err)
	}
	errs := make([]error, len(hunted))
	slots := make(chan struct{}, max(s.parallel, 1))
	var hunters sync.WaitGroup
	for i, b := range hunted {
		slots <- struct{}{}
		hunters.Go(func() {
			errs[i] = s.hunt(ctx, worker, b, *maxSeeds)
			<-slots
		})
	}
	hunters.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Printf("all %d planted bugs are caught\n", len(hunted))
	return nil
}

// selectBugs returns the bugs with the given names, or all of them.
func selectBugs(names []string) (selected []bug, err error) {
	if len(names) == 0 {
		return bugs, nil
	}
	for _, name := range names {
		i := slices.IndexFunc(bugs, func(b bug) bool { return b.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no planted bug %q: see integration_test/simulation/simulate/bugs.go", name)
		}
		selected = append(selected, bugs[i])
	}
	return selected, nil
}

// hunt runs seeds until one breaks a rule with the bug that it does not break without it. A run without a verdict
// catches nothing.
func (s *session) hunt(ctx context.Context, healthy verdict.Worker, b bug, maxSeeds uint64) error {
	features, err := program.ParseFeatures(b.features)
	if err != nil {
		return fmt.Errorf("%s: %w", b.name, err)
	}
	faulty := healthy
	faulty.Env = []string{envBug + "=" + b.name}
	for seed := uint64(1); seed <= maxSeeds; seed++ {
		p := program.Generate(seed, features)
		if b.program != "" {
			if p, err = readProgram(s.locateCase(b.program)); err != nil {
				return err
			}
			p.Interleaving += seed - 1
		}
		with, err := faulty.Run(ctx, p)
		if err != nil {
			return err
		}
		broken := slices.DeleteFunc(with.Violations, func(v verdict.Violation) bool { return !b.isCaughtBy(v) })
		if len(broken) == 0 {
			continue
		}
		without, err := healthy.Run(ctx, p)
		if err != nil {
			return err
		}
		broken = slices.DeleteFunc(broken, func(v verdict.Violation) bool {
			_, isBrokenAnyway := without.Find(v.Rule)
			return isBrokenAnyway
		})
		if len(broken) > 0 && !slices.ContainsFunc(without.Violations, verdict.Violation.IsMissingVerdict) {
			fmt.Printf("%-12s %-28s is caught by seed %-2d %v\n", b.feature, b.name, seed, listRules(broken))
			return nil
		}
	}
	return fmt.Errorf("the planted bug %s survives %d seeds: add a rule or an operation that reveals it", b.name, maxSeeds)
}

// isCaughtBy reports whether a violation counts. A bug that proves a guarantee must break the rule of that guarantee.
func (b bug) isCaughtBy(v verdict.Violation) bool {
	for _, proof := range verdict.ListProofs() {
		if proof.Bug == b.name {
			return strings.HasPrefix(v.Rule, proof.Rule)
		}
	}
	return !v.IsMissingVerdict()
}

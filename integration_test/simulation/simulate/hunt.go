package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

func huntPlantedBugs(ctx context.Context, s *session, args []string) error {
	h := &hunter{session: s}
	s.flags.Uint64Var(&h.maxSeeds, "n", 40, "how many seeds a bug may survive, apart from its stored one")
	s.flags.BoolVar(&h.updates, "update", false, "store the seed of each catch in catches.txt")
	s.flags.DurationVar(&h.limit, "for", 0, "take the bugs in random order, and start no more after this `time`")
	if err := s.flags.Parse(args); err != nil {
		return err
	}
	hunted, err := selectBugs(s.flags.Args())
	if err != nil {
		return err
	}
	if h.catches, err = readCatches(locateCatches(s.root)); err != nil {
		return err
	}
	if h.limit > 0 {
		hunted = slices.Clone(hunted)
		rand.Shuffle(len(hunted), func(i, j int) { hunted[i], hunted[j] = hunted[j], hunted[i] })
	}
	return h.huntAll(ctx, hunted)
}

// hunter looks for the seeds that catch planted bugs.
type hunter struct {
	*session
	maxSeeds uint64
	updates  bool
	limit    time.Duration

	mu       sync.Mutex
	catches  catches
	outdated int // how many catches differ from the stored ones
}

func (h *hunter) huntAll(ctx context.Context, hunted []bug) error {
	worker, err := h.buildWorker(ctx, bugs...) // With all of them, the build cache serves any selection.
	if err != nil {
		return fmt.Errorf("cannot build Catga with the planted bugs: %w", err)
	}
	stored := maps.Clone(h.catches)
	errs := make([]error, len(hunted))
	slots := make(chan struct{}, max(h.parallel, 1))
	var hunters sync.WaitGroup
	begin := time.Now()
	for i, b := range hunted {
		slots <- struct{}{}
		if errs[i] = ctx.Err(); errs[i] != nil {
			break
		}
		if h.limit > 0 && time.Since(begin) > h.limit {
			fmt.Printf("the time is up: %d planted bugs are not tried\n", len(hunted)-i)
			hunted = hunted[:i]
			break
		}
		hunters.Go(func() {
			errs[i] = h.hunt(ctx, worker, b, stored[b.name].seed)
			<-slots
		})
	}
	hunters.Wait()
	if h.outdated > 0 && !h.updates {
		fmt.Printf("%d stored catches are outdated: run `simulate planted -update` with their names\n", h.outdated)
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	fmt.Printf("%d planted bugs are caught\n", len(hunted))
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

// hunt runs seeds until one catches the bug, beginning with the stored one.
func (h *hunter) hunt(ctx context.Context, worker verdict.Worker, b bug, stored uint64) error {
	for _, seed := range orderSeeds(stored, h.maxSeeds) {
		p, err := b.makeProgram(h.root, seed)
		if err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
		broken, err := b.listBrokenRules(ctx, worker, p)
		if err != nil {
			return err
		}
		if len(broken) > 0 {
			return h.recordCatch(b, seed, broken)
		}
	}
	return fmt.Errorf("the planted bug %s survives %d seeds: add a rule or an operation that reveals it", b.name, h.maxSeeds)
}

// recordCatch reports a catch, and saves it immediately, so that an interrupted hunt keeps its results.
func (h *hunter) recordCatch(b bug, seed uint64, broken []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	stored := h.catches[b.name]
	c := catch{seed: seed, rule: broken[0]}
	if slices.Contains(broken, stored.rule) {
		c.rule = stored.rule
	}
	var remark string
	if c != stored {
		h.outdated++
		remark = " (differs from catches.txt)"
	}
	fmt.Printf("%-12s %-28s is caught by seed %-2d %v%s\n", b.feature, b.name, seed, broken, remark)
	h.catches[b.name] = c
	if !h.updates {
		return nil
	}
	return h.catches.write(locateCatches(h.root))
}

// makeProgram returns the program with which a seed hunts the bug.
func (b bug) makeProgram(root string, seed uint64) (program.Program, error) {
	if b.program != "" {
		p, err := readProgram(filepath.Join(locateRegressions(root), b.program+".json"))
		p.Interleaving += seed - 1
		return p, err
	}
	features, err := program.ParseFeatures(b.features)
	if err != nil {
		return program.Program{}, err
	}

	// These two change the timing of a whole run, so a bug gets them only if it asks for them.
	p := program.Generate(seed, features)
	p.Alarms = p.Alarms && strings.Contains(b.features, "alarm")
	p.Turns = p.Turns && strings.Contains(b.features, "turns")
	return p, nil
}

// listBrokenRules returns the rules that a program breaks with the bug, but not without it. A run without a verdict
// catches nothing.
func (b bug) listBrokenRules(ctx context.Context, healthy verdict.Worker, p program.Program) ([]string, error) {
	faulty := healthy
	faulty.Env = []string{envBug + "=" + b.name}
	with, err := faulty.Run(ctx, p)
	if err != nil {
		return nil, err
	}
	broken := slices.DeleteFunc(with.Violations, func(v verdict.Violation) bool { return !b.isCaughtBy(v) })
	if len(broken) == 0 {
		return nil, nil
	}
	without, err := healthy.Run(ctx, p)
	if err != nil || slices.ContainsFunc(without.Violations, verdict.Violation.IsMissingVerdict) {
		return nil, err
	}
	return listRules(slices.DeleteFunc(broken, func(v verdict.Violation) bool {
		_, isBrokenAnyway := without.Find(v.Rule)
		return isBrokenAnyway
	})), nil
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

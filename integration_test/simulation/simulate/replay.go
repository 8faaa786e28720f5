package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

func replay(ctx context.Context, s *session, args []string) error {
	repeat := s.flags.Int("repeat", 1, "run the program this often, and print only a hash of each history and the broken rules")
	vary := s.flags.Bool("vary", false, "use another interleaving in each repetition")
	frames := s.flags.Bool("frames", false, "add every NATS message to the history")
	planted := s.flags.String("bug", "", "turn on the planted bug with this `name`")
	p, err := s.loadProgram(args)
	if err != nil {
		return err
	}
	var available []bug
	if *planted != "" {
		if _, err := selectBugs([]string{*planted}); err != nil {
			return err
		}
		available = bugs
	}
	worker, err := s.buildWorker(ctx, available...)
	if err != nil {
		return err
	}
	worker.Env = []string{envBug + "=" + *planted}
	if *frames {
		worker.Env = append(worker.Env, verdict.EnvFrames+"=1")
	}
	for range max(*repeat, 1) {
		v, runErr := worker.Run(ctx, p)
		if runErr != nil {
			return runErr
		}
		if *repeat <= 1 {
			fmt.Printf("%v\n%s\n", p, formatHistory(v))
		}
		fmt.Printf("interleaving %d: history %s, broken rules %v\n", p.Interleaving, hashHistory(v), listRules(v.Violations))
		if len(v.Violations) > 0 {
			err = errors.New("the program breaks a rule")
		}
		if *vary {
			p.Interleaving++
		}
	}
	return err
}

func listRules(violations []verdict.Violation) (rules []string) {
	for _, violation := range violations {
		rules = append(rules, violation.Rule)
	}
	return rules
}

func shrink(ctx context.Context, s *session, args []string) error {
	rule := s.flags.String("rule", "", "the rule that must stay broken; by default, the one in the file, or the first one")
	tries := s.flags.Int("tries", 1, "how many interleavings to try for each candidate; raise it for a race")
	budget := s.flags.Duration("cpu", 5*time.Minute, "start no more runs after this much CPU `time`, and save the smallest program so far")
	p, err := s.loadProgram(args)
	if err != nil {
		return err
	}
	worker, err := s.buildWorker(ctx)
	if err != nil {
		return err
	}
	p.Breaks = cmp.Or(*rule, p.Breaks)
	var last verdict.Verdict
	var spent time.Duration
	runs := 0
	// After an interrupt or beyond the budget, every candidate passes, so that the smallest program so far is saved.
	fails := func(candidate *program.Program) bool {
		for range max(*tries, 1) {
			if runs > 0 && spent >= *budget {
				return false
			}
			runs++
			v, _ := worker.Run(ctx, *candidate)
			spent += v.CPU.Std()
			if candidate.Breaks == "" && len(v.Violations) > 0 {
				candidate.Breaks = v.Violations[0].Rule
			}
			if _, found := v.Find(candidate.Breaks); found {
				last = v
				return true
			}
			candidate.Interleaving++
		}
		return false
	}
	if !fails(&p) {
		return fmt.Errorf("the program does not break %s: check -rule, or raise -tries and -cpu", cmp.Or(p.Breaks, "any rule"))
	}
	violation, _ := last.Find(p.Breaks)
	small := program.Shrink(p, violation.Text, fails)
	path, err := s.save(fmt.Sprint(p.Breaks, "-", p.Seed), small, last)
	if err != nil {
		return err
	}
	fmt.Printf("%v\nfrom %d to %d operations in %d runs: %s, with the history beside it\n", small, len(p.Ops), len(small.Ops), runs, path)
	if spent >= *budget {
		fmt.Printf("the CPU budget of %v is used up: pass that file to simulate shrink to continue\n", *budget)
	}
	return nil
}

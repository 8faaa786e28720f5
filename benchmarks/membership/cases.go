package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	caseForm        = "form"
	caseJoin        = "join_seen_by_all"
	caseCrash       = "crash_seen_by_all"
	caseNotice      = "hang_noticed_by_all"
	caseHang        = "hang_seen_by_all"
	caseFalseDeaths = "false_deaths"
)

// measureFunc is a method of side that takes samples.
type measureFunc func(s side, ctx context.Context, rounds int) (measured, error)

// measureCases runs the selected cases. The first side is Catga, and the second, if any, is memberlist.
func (r *run) measureCases(sides []side) error {
	if err := r.compare(caseForm, sides, side.form); err != nil {
		return err
	}
	if slices.ContainsFunc([]string{caseJoin, caseCrash, caseNotice, caseHang}, r.opts.Wants) {
		for _, s := range sides {
			defer s.close()
			if err := s.start(r.ctx); err != nil {
				return err
			}
		}
	}
	if err := r.compare(caseJoin, sides, side.join); err != nil {
		return err
	}
	if err := r.compare(caseCrash, sides, side.crash); err != nil {
		return err
	}
	if err := r.compare(caseNotice, sides, side.noticeHang); err != nil {
		return err
	}
	if err := r.compare(caseHang, sides, side.hang); err != nil {
		return err
	}
	return r.compare(caseFalseDeaths, sides, func(s side, _ context.Context, _ int) (measured, error) {
		return measured{samples: []float64{float64(s.falseDeaths())}}, nil
	})
}

// compare measures and prints a case, if it is selected.
func (r *run) compare(name string, sides []side, measure measureFunc) error {
	if !r.opts.Wants(name) {
		return nil
	}
	var results [2]measured
	var errs [2]error
	var running sync.WaitGroup
	for i, s := range sides {
		running.Go(func() { results[i], errs[i] = measure(s, r.ctx, cmp.Or(r.opts.Rounds, defaultRounds)) })
		if name == caseForm || name == caseJoin { // These cases depend on the CPU, while the others mostly wait.
			running.Wait()
		}
	}
	running.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	result := bench.Result{Suite: suiteName, Case: name, Nodes: r.n, Servers: r.servers(), Unit: "s", LowerIsBetter: true, Note: results[0].note}
	if name == caseFalseDeaths {
		result.Unit = "count"
	}
	r.out.Print(result.Of(results[0].samples).Beside(peerName, results[1].samples))
	return nil
}

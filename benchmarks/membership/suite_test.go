package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// lines runs the suite as the command does and returns what it prints.
func lines(t *testing.T, ctx context.Context, opts bench.Options, args ...string) ([]map[string]any, error) {
	t.Helper()
	natstest.Scenario(t)
	s := &Suite{Progress: t.Output()}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	s.Flags(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	err := s.Run(ctx, bench.NewPrinter(&b, true), opts)
	var all []map[string]any
	for line := range strings.Lines(b.String()) {
		var r map[string]any
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		all = append(all, r)
	}
	return all, err
}

func TestSuiteMeasures(t *testing.T) {
	// least is the smallest figure of each case that can be true.
	least := map[any]float64{caseForm: 0.001, caseJoin: 0.0001, caseCrash: 0.0001, caseNotice: 0.5, caseHang: 3, caseFalseDeaths: 0}
	all, err := lines(t, t.Context(), bench.Options{Rounds: 1, Cases: memberCases}, "-nodes", "5")
	if err != nil || len(all) != len(least) {
		t.Fatalf("%d results: %v", len(all), err)
	}
	for _, r := range all {
		for _, side := range []string{"ours", "theirs"} {
			if figure, ok := r[side].(float64); !ok || figure < least[r["case"]] {
				t.Errorf("%s is implausible: %v", side, r)
			}
		}
	}
}

func TestSuiteMeasuresPresence(t *testing.T) {
	cases := []string{caseSeen, caseChanges, caseLookup, caseMemory, caseSync}
	all, err := lines(t, t.Context(), bench.Options{Rounds: 1, Cases: cases})
	if err != nil || len(all) != len(cases) {
		t.Fatalf("got %d results and the error %v, want %d", len(all), err, len(cases))
	}
	for _, r := range all {
		if figure, _ := r["ours"].(float64); figure <= 0 {
			t.Errorf("got %v, want a positive figure", r)
		}
	}
}

func TestSuiteRefuses(t *testing.T) {
	for _, args := range [][]string{{"-nodes", "2"}, {"-nodes", "x"}, {"-servers", "2"}} {
		if _, err := lines(t, t.Context(), bench.Options{}, args...); err == nil || !strings.Contains(err.Error(), args[0]) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

// TestSuiteEndsWhenInterrupted: what was started is waited for, however early
// the end comes.
func TestSuiteEndsWhenInterrupted(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	opts := bench.Options{Cases: []string{"hang_seen_by_all"}}
	if _, err := lines(t, ctx, opts, "-nodes", "5"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

func TestTargetsAreOfCases(t *testing.T) {
	s := &Suite{}
	known := map[string]bool{}
	for _, name := range s.Cases() {
		known[name] = true
	}
	for _, target := range s.Targets() {
		if !known[target.Case] {
			t.Errorf("a target of %s, which is no case", target.Case)
		}
	}
	late := bench.Result{Case: "join_seen_by_all", Nodes: 50, Ours: 0.01}
	late.P95 = new(0.07)
	if err := bench.Check([]bench.Result{late}, s.Targets()); err == nil {
		t.Error("a p95 of 70 ms is no miss")
	}
}

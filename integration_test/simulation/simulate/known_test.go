package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

// repository is the root of the repository, relative to this package.
const repository = "../../.."

func mustReadCases(t *testing.T, dir string) map[string]program.Program {
	t.Helper()
	cases, err := readCases(dir)
	if err != nil {
		t.Fatal(err)
	}
	return cases
}

// readHistory returns the output of git log. It is unaffected by the user's configuration of renames and colors.
func readHistory(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", append([]string{"log", "--format=", "--no-renames", "--no-color"}, args...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal("this test needs the git history:", err)
	}
	return string(out)
}

func TestKnownFailuresAreAdmissible(t *testing.T) {
	if err := checkKnown(mustReadCases(t, locateKnown(repository)), mustReadCases(t, locateRegressions(repository))); err != nil {
		t.Error(err)
	}
}

func TestCapOfKnownFailuresOnlyGoesDown(t *testing.T) {
	if limit := len(mustReadCases(t, locateKnown(repository))) + maxSpareKnown; maxKnown > limit {
		t.Errorf("a known failure is fixed: lower maxKnown to %d", limit)
	}
	history := readHistory(t, "--patch", "--", "known.go")
	for _, match := range regexp.MustCompile(`(?m)^\+const maxKnown = (\d+)`).FindAllStringSubmatch(history, -1) {
		if earlier, _ := strconv.Atoi(match[1]); maxKnown > earlier {
			t.Errorf("maxKnown was %d, and cannot be raised to %d: fix a known failure instead", earlier, maxKnown)
		}
	}
}

// A known failure can leave the list only as a regression case, which must pass.
func TestFixedFailuresStayFixed(t *testing.T) {
	dir := locateKnown(repository)
	known, regressions := mustReadCases(t, dir), mustReadCases(t, locateRegressions(repository))
	for line := range strings.Lines(readHistory(t, "--name-status", "--", dir)) {
		status, file, ok := strings.Cut(strings.TrimSpace(line), "\t")
		name := strings.TrimSuffix(path.Base(file), ".json")
		_, isKnown := known[name]
		_, isFixed := regressions[name]
		switch {
		case !ok:
		case isKnown && status == "D":
			t.Errorf("%s was fixed, and cannot become known again", name)
		case !isKnown && !isFixed:
			t.Errorf("%s was a known failure: keep it as testdata/%[1]s.json", name)
		}
	}
}

func TestAdmission(t *testing.T) {
	regressions := map[string]program.Program{"fixed": {Breaks: "counts-disagree", Seed: 7}}
	for _, test := range []struct {
		name   string
		change func(*program.Program)
		others int
		want   string
	}{
		{name: "last-place", others: maxKnown - 1},
		{name: "beyond-the-cap", others: maxKnown, want: "fix one first"},
		{name: "fixed", want: "cannot become known again"},
		{name: "renamed", change: func(p *program.Program) { p.Seed = 7 }, want: "cannot become known again"},
		{name: "unexplained", change: func(p *program.Program) { p.Cause = "" }, want: "Cause"},
		{name: "loss", change: func(p *program.Program) { p.Breaks = "lost-message" }, want: "cannot be tolerated"},
		{name: "suffix", change: func(p *program.Program) { p.Breaks = "order-after-fault" }, want: "cannot be tolerated"},
		{name: "hang", change: func(p *program.Program) { p.Breaks = verdict.Hang }, want: "cannot be tolerated"},
		{name: "large", change: func(p *program.Program) { p.Ops = make([]program.Op, maxKnownOps+1) }, want: "shrink it"},
	} {
		p := program.Program{Breaks: "counts-disagree", Cause: "unknown"}
		known := map[string]program.Program{}
		for i := range test.others {
			known[fmt.Sprint(i)] = p
		}
		if test.change != nil {
			test.change(&p)
		}
		known[test.name] = p
		expectError(t, test.name, checkKnown(known, regressions), test.want)
	}
}

// expectError checks that err contains a text, or is nil if that is empty.
func expectError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: got the error %v, want %q", name, err, want)
	}
}

// script has the rules that each interleaving breaks, separated by spaces. Later interleavings break none.
type script []string

func (s script) Run(_ context.Context, p program.Program) (v verdict.Verdict, _ error) {
	if p.Interleaving < uint64(len(s)) {
		for rule := range strings.FieldsSeq(s[p.Interleaving]) {
			v.Violations = append(v.Violations, verdict.Violation{Rule: rule})
		}
	}
	return v, nil
}

func TestReplayOfAKnownFailure(t *testing.T) {
	s := &session{out: t.TempDir()}
	for name, test := range map[string]struct {
		runs script
		want string
	}{
		"it shows":                 {script{"counts-disagree", "lost-message"}, ""},
		"it shows in the last run": {script{confirmationRuns - 1: "counts-disagree"}, ""},
		"a run hangs":              {script{verdict.Hang, "counts-disagree"}, ""},
		"another rule breaks once": {script{"counts-disagree goroutine-leak", "counts-disagree"}, ""},
		"another rule breaks, too": {script{"counts-disagree goroutine-leak"}, "and no other rule"},
		"a message is lost":        {script{"counts-disagree lost-message", "counts-disagree"}, "also breaks [lost-message]"},
		"it is fixed":              {nil, "move its file"},
	} {
		expectError(t, name, s.confirmKnown(t.Context(), test.runs, "stuck", program.Program{Breaks: "counts-disagree"}), test.want)
	}
}

func TestOnlyAReliableFailureIsAdmitted(t *testing.T) {
	s, p := &session{out: t.TempDir()}, program.Program{Breaks: "counts-disagree"}
	runs := make(script, admissionRuns)
	for i := range minAdmissionFailures {
		_, err := s.findReliableInterleaving(t.Context(), runs, "stuck", p)
		expectError(t, fmt.Sprint(i, " failures"), err, "but needs")
		runs[admissionRuns-1-i] = p.Breaks
	}
	if got, err := s.findReliableInterleaving(t.Context(), runs, "stuck", p); got != admissionRuns-minAdmissionFailures || err != nil {
		t.Errorf("got the interleaving %d and the error %v", got, err)
	}
}

func TestKnownFailureExcusesNoSeed(t *testing.T) {
	s := &session{root: t.TempDir(), out: t.TempDir()}
	p := program.Program{Breaks: "counts-disagree", Nodes: 1, Limit: 1}
	writeFile(t, filepath.Join(locateKnown(s.root), "stuck.json"), p.String())
	seeds := func(yield func(string, program.Program) bool) { yield("1", p) }
	expectError(t, "the same program as a seed", s.runPrograms(t.Context(), script{p.Breaks}, seeds, false), "1 of 1 seeds have failed")
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

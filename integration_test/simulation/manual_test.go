package simulation

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestExceptionsQuoteTheManual(t *testing.T) {
	for _, e := range exceptions {
		if e.sentence == "" || !strings.Contains(readPage(t, e.page), e.sentence) {
			t.Errorf("docs/%s does not say %q: remove the exception %s, or quote the new wording", e.page, e.sentence, e.name)
		}
	}
}

func TestEveryGuaranteeHasARule(t *testing.T) {
	_, section, _ := strings.Cut(readPage(t, "guarantees.md"), "\n## Guarantees")
	section, _, _ = strings.Cut(section, "\n## ")
	phrases := verdict.ListUnsimulated()
	for _, proof := range verdict.ListProofs() {
		phrases = append(phrases, proof.Phrase)
		if !slices.ContainsFunc(listRules(), func(r rule) bool { return r.name == proof.Rule }) {
			t.Errorf("the rule %s for %q does not exist", proof.Rule, proof.Phrase)
		}
	}
	for _, phrase := range phrases {
		if n := strings.Count(section, phrase); n != 1 {
			t.Errorf("%d guarantees say %q: update internal/verdict/coverage.go", n, phrase)
		}
	}
	for line := range strings.Lines(section) {
		isCovered := slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(line, phrase) })
		if strings.HasPrefix(line, "- ") && !isCovered {
			t.Errorf("name a rule and a planted bug in internal/verdict/coverage.go for this guarantee:\n%s", line)
		}
	}
}

func TestAFaultExcusesOnlyWhatItHasTouched(t *testing.T) {
	for name, test := range map[string]struct {
		fault     fault
		key       string
		isExcused bool
	}{
		"its node crashes":       {fault{verb: program.Kill, node: "n1", from: 31 * second, to: minute}, "", true},
		"its node crashes later": {fault{verb: program.Kill, node: "n1", from: 33 * second, to: minute}, "", false},
		"another node crashes":   {fault{verb: program.Kill, node: "n2", from: 31 * second, to: minute}, "", false},
		"a dispatcher crashes":   {fault{verb: program.Kill, node: "n2", from: 31 * second, to: minute}, "k", true},
		"the observer crashes":   {fault{verb: program.Kill, node: "n0", from: 31 * second, to: minute}, "k", false},
		"its node leaves":        {fault{verb: program.Leave, node: "n1", from: 31 * second, to: minute}, "", false},
		"a server is recovering": {fault{verb: program.CrashServer, to: 22 * second}, "", true},
		"a server has recovered": {fault{verb: program.CrashServer, to: 20 * second}, "", false},
	} {
		h := history{faults: []fault{test.fault}}
		for i, begin := range []duration{30 * second, 70 * second} {
			h.runs = append(h.runs, &run{
				ID: "m", Key: test.key, messageID: "m", handler: program.MsgPlain, process: &process{id: "n1"},
				begin: stamp{2 * i, begin}, end: stamp{2*i + 1, begin + second}, outcome: done,
			})
		}
		k := newChecker(program.Program{Nodes: 2}, h)
		k.checkFinishedRuns()
		if isExcused := len(k.found) == 0; isExcused != test.isExcused {
			t.Errorf("%s: a finished message runs again, and the violations are %v", name, k.found)
		}
	}
}

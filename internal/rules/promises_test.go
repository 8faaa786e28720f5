//go:build rules

package rules

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// TestPromisesHaveTests: docs/guarantees.tests names tests for each promise. They use
// the public API, and every verb of a Node is there.
func TestPromisesHaveTests(t *testing.T) {
	const list = "docs/guarantees.tests"
	tests := testNames()
	public := func(dir string) bool {
		room, _, _ := strings.Cut(dir, "/")
		return slices.Contains([]string{"cluster", "embedded", "jobs", "kvregistry", "presence", "sqltx", "state", "integration_test"}, room)
	}
	headings := map[string]bool{}
	for line := range strings.Lines(read(t, list)) {
		line = strings.TrimSuffix(line, "\n")
		promise, indented := strings.CutPrefix(line, "\t")
		switch {
		case line == "", strings.HasPrefix(line, "#"):
		case !indented:
			for heading := range strings.SplitSeq(line, ", ") {
				headings[heading] = true
			}
		default:
			_, names, _ := strings.Cut(promise, ": ")
			for name := range strings.SplitSeq(names, ", ") {
				if !slices.ContainsFunc(tests[name], public) {
					t.Errorf("%s: no test %q over the public API shows: %s", list, name, promise)
				}
			}
		}
	}
	verbs := 0
	for _, f := range files() {
		if f.dir() != "cluster" || f.test() {
			continue
		}
		for _, d := range f.syntax.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !fn.Name.IsExported() || receiver(fn) != "Node" && !takes(fn, "Node") {
				continue
			}
			verbs++
			if !headings[fn.Name.Name] {
				t.Errorf("%s: %s is not in %s", at(fn.Pos()), fn.Name.Name, list)
			}
		}
	}
	if verbs == 0 {
		t.Error("package cluster has no verbs")
	}
}

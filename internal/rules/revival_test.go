//go:build rules

package rules

import (
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestLimitsPerSubjectAccountForRevivedValues checks that the table of revived values has exactly the streams whose
// configuration sets MaxMsgsPerSubject, each with a fix or a reason.
func TestLimitsPerSubjectAccountForRevivedValues(t *testing.T) {
	_, section, _ := strings.Cut(read(t, upstreamPage), "\n## Revived values\n")
	section, _, _ = strings.Cut(section, "\n## ")
	explained := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^- \\*\\*`([\\w.]+)`\\*\\*.* (?:Fixed|Harmless|Limited): \\S").FindAllStringSubmatch(section, -1) {
		explained[row[1]] = true
	}

	unused := maps.Clone(explained)
	for _, files := range dirs((*file).library) {
		for _, f := range files {
			for _, stream := range listLimitedStreams(t, f) {
				delete(unused, stream)
				if !explained[stream] {
					t.Errorf("%s limits the messages per subject of %s, so a crash of NATS can revive one: "+
						"give a fix or a reason under \"Revived values\" in %s", f.name, stream, upstreamPage)
				}
			}
		}
	}
	for stream := range unused {
		t.Errorf("%s has no limit per subject any more: take it off the list in %s", stream, upstreamPage)
	}
}

// listLimitedStreams names the streams for which a file sets a limit per subject. Those are the constants of package wire in
// the innermost call or function around the limit that has any, or else the file's package.
func listLimitedStreams(t *testing.T, f *file) (streams []string) {
	ast.PreorderStack(f.syntax, nil, func(n ast.Node, stack []ast.Node) bool {
		if !setsLimitPerSubject(n) || f.dir() == "internal/natsio/provision" { // That package applies an operator's change.
			return true
		}

		found := []string{f.syntax.Name.Name}
		for _, outer := range slices.Backward(stack[1:]) {
			if named := listNamedStreams(t, outer); len(named) > 0 {
				found = named
				break
			}
		}
		streams = append(streams, found...)
		return true
	})
	return streams
}

func setsLimitPerSubject(n ast.Node) bool {
	const field = "MaxMsgsPerSubject"
	switch n := n.(type) {
	case *ast.KeyValueExpr:
		key, ok := n.Key.(*ast.Ident)
		return ok && key.Name == field
	case *ast.AssignStmt:
		return slices.ContainsFunc(n.Lhs, func(target ast.Expr) bool {
			selector, ok := target.(*ast.SelectorExpr)
			return ok && selector.Sel.Name == field
		})
	}
	return false
}

func listNamedStreams(t *testing.T, root ast.Node) (streams []string) {
	layout := read(t, "internal/wire/layout.go")
	for n := range ast.Preorder(root) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		pkg, ok := selector.X.(*ast.Ident)
		if ok && pkg.Name == "wire" && regexp.MustCompile(`\t`+selector.Sel.Name+` +Stream = `).MatchString(layout) {
			streams = append(streams, "wire."+selector.Sel.Name)
		}
	}
	return streams
}

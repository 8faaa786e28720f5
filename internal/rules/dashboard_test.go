//go:build rules

package rules

import (
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// grantsFile lists what each action of the dashboard allows. A program has decided on an action when it knew only the lines of
// its own release, so the lines of a released action are never extended.
const grantsFile = "internal/rules/testdata/dashboard-grants.txt"

// harmlessGrants are later additions to a released action, and why they reveal no customer data and change nothing.
var harmlessGrants = map[string]string{
	"Bodies: handler.serveOwners": "it hides names that Read used to show",
}

// TestReleasedActionsGrantNothingNew fails if a new route, or a new check within a route, relies on an action that a release
// already had. An unchanged Authorize function would allow it.
func TestReleasedActionsGrantNothingNew(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, grantsFile))
	if err != nil {
		t.Fatal(err)
	}

	released := strings.Split(string(text), "\n")
	grants := listGrants()
	for _, grant := range grants {
		action, _, _ := strings.Cut(grant, ": ")
		isReleasedAction := slices.ContainsFunc(released, func(line string) bool { return strings.HasPrefix(line, action+": ") })
		if isReleasedAction && !slices.Contains(released, grant) && harmlessGrants[grant] == "" {
			t.Errorf("%s is new: give it a new action that needs Config.Enable, or explain it in harmlessGrants", grant)
		}
	}

	for _, line := range released {
		if line != "" && !slices.Contains(grants, line) {
			t.Errorf("%s lists %s, which does not exist", grantsFile, line)
		}
	}
}

// listGrants returns the routes of the dashboard and the functions that check a further action, as "Action: place".
func listGrants() (grants []string) {
	for _, f := range dirs((*file).library)["dashboard"] {
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 {
				return true
			}
			action, ok := call.Args[1].(*ast.Ident)
			if !ok || !action.IsExported() {
				return true
			}

			switch callee := call.Fun.(type) {
			case *ast.Ident:
				if route, ok := call.Args[0].(*ast.BasicLit); ok && callee.Name == "handle" {
					grants = append(grants, action.Name+": "+strings.Trim(route.Value, `"`))
				}
			case *ast.SelectorExpr:
				if callee.Sel.Name == "authorize" || callee.Sel.Name == "isAllowed" {
					grants = append(grants, action.Name+": "+f.funcAt(call.Pos()))
				}
			}
			return true
		})
	}

	slices.Sort(grants)
	return slices.Compact(grants)
}

//go:build rules

package rules

import (
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestExamplesCanBePasted checks that the code which the godoc shows of an example needs only public packages. An example
// that declares types or functions needs a file of its own, because the godoc then shows the whole file.
func TestExamplesCanBePasted(t *testing.T) {
	documented := dirs(func(f *file) bool { return !f.test() })
	for _, f := range files() {
		if !f.test() || documented[f.dir()] == nil {
			continue
		}
		for _, example := range doc.Examples(f.syntax) {
			for _, name := range findUndeclared(t, example.Code) {
				if !f.importsPublicPackage(name) {
					t.Errorf("%s: Example%s uses %s, which a reader cannot see or import", f.name, example.Name, name)
				}
			}
		}
	}
}

// findUndeclared returns the names that a file or a function body uses without declaring them, including those of packages.
func findUndeclared(t *testing.T, code ast.Node) (names []string) {
	t.Helper()
	var source strings.Builder
	if _, isBody := code.(*ast.BlockStmt); isBody {
		source.WriteString("package main; func main() ")
	}
	if err := format.Node(&source, fset, code); err != nil {
		t.Fatal(err)
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), "", source.String(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range parsed.Unresolved { //nolint:staticcheck // go/types would have to load every dependency
		if types.Universe.Lookup(id.Name) == nil && !slices.Contains(names, id.Name) {
			names = append(names, id.Name)
		}
	}
	return names
}

func (f *file) importsPublicPackage(name string) bool {
	return slices.ContainsFunc(f.syntax.Imports, func(spec *ast.ImportSpec) bool {
		pkg := strings.Trim(spec.Path.Value, `"`)
		local := strings.TrimSuffix(path.Base(pkg), ".go")
		if spec.Name != nil {
			local = spec.Name.Name
		}
		return local == name && !strings.Contains(pkg, "/internal/")
	})
}

// takes says whether fn has a parameter of type *name.
func takes(fn *ast.FuncDecl, name string) bool {
	return slices.ContainsFunc(fn.Type.Params.List, func(p *ast.Field) bool {
		star, ok := p.Type.(*ast.StarExpr)
		if !ok {
			return false
		}
		if of, ok := star.X.(*ast.SelectorExpr); ok {
			return of.Sel.Name == name
		}
		id, ok := star.X.(*ast.Ident)
		return ok && id.Name == name
	})
}

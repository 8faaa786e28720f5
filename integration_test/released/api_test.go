//go:build long

package released_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/releasetest"
)

// TestProgramsCompile checks that every public package of every release has only grown.
func TestProgramsCompile(t *testing.T) {
	first := []string{"cluster", "embedded", "embedded/admin", "kvregistry", "routing"}
	second := append([]string{"clustertest", "dashboard", "jobs", "otel", "redis", "sqltx", "state"}, first...)
	third := append([]string{"embedded/failover"}, second...)
	ninth := append([]string{"presence"}, third...)
	public := map[string][]string{
		releasetest.First:    first,
		releasetest.Second:   second,
		releasetest.Third:    third,
		releasetest.Fourth:   third,
		releasetest.Fifth:    third,
		releasetest.Sixth:    third,
		releasetest.Seventh:  third,
		releasetest.Eighth:   third,
		releasetest.Ninth:    ninth,
		releasetest.Tenth:    ninth,
		releasetest.Eleventh: ninth,
		releasetest.Twelfth:  ninth,
	}
	forEachRelease(t, firstAPI, func(t *testing.T, release *version) {
		dirs := public[release.commit]
		if len(dirs) == 0 {
			t.Fatal("the public packages of this release are not listed")
		}
		for _, change := range breakingChanges(loadPackages(t, release, dirs), loadPackages(t, current, dirs)) {
			t.Error(change)
		}
	})
}

// loadPackages compiles the packages in the given directories of a version and reads their export data.
func loadPackages(t *testing.T, v *version, dirs []string) []*types.Package {
	t.Helper()
	var paths []string
	for _, dir := range dirs {
		paths = append(paths, releasetest.Module+"/"+dir)
	}
	out, err := must(t, v.workspace).Go("list", append([]string{"-export", "-f={{.Export}}"}, paths...)...)
	if err != nil {
		t.Fatal(err)
	}
	files := strings.Split(strings.TrimSpace(string(out)), "\n")
	imp := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[slices.Index(paths, path)])
	})
	packages := make([]*types.Package, len(paths))
	for i, path := range paths {
		if packages[i], err = imp.Import(path); err != nil {
			t.Fatal(err)
		}
	}
	return packages
}

func TestIncompatibleChangesAreFound(t *testing.T) {
	parse := func(t *testing.T, source string) []*types.Package {
		t.Helper()
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "p.go", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		pkg, err := new(types.Config).Check(releasetest.Module+"/p", fset, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return []*types.Package{pkg}
	}
	const sealed = "type I interface{ m() }; type T struct{}; "
	for _, c := range []struct{ name, before, after, want string }{
		{"new function", "func F() {}", "func F() {}; func G() {}", ""},
		{"new field", "type T struct{ A int }", "type T struct{ B, A int }", ""},
		{"new method of a sealed interface", "type I interface{ m() }", "type I interface{ n(); M() }", ""},
		{"renamed parameters", "func F[A any](a A) {}", "func F[B any](b B) {}", ""},
		{"renamed target of an alias", "type t struct{ A int }; type T = t", "type u struct{ A int }; type T = u", ""},
		{"recursive type", "type T struct{ Next *T }", "type T struct{ Next *T }", ""},

		{"removed function", "func F() {}", "", "p.F"},
		{"new variadic parameter", "func F() {}", "func F(...int) {}", "p.F"},
		{"changed result", "func F() []int { return nil }", "func F() []uint { return nil }", "p.F"},
		{"narrower constraint", "func F[T any]() {}", "func F[T comparable]() {}", "p.F"},
		{"changed type argument", "type G[T any] struct{}; var V G[int]", "type G[T any] struct{}; var V G[bool]", "p.V"},
		{"changed constant", `const C = "a"`, `const C = "b"`, "p.C"},
		{"variable that became a constant", "var V int = 1", "const V int = 1", "p.V"},
		{"changed underlying type", "type T int", "type T string", "p.T"},
		{"removed field behind an alias", "type t struct{ A int }; type T = t", "type t struct{}; type T = t", "p.t.A"},
		{"removed promoted field", "type e struct{ A int }; type T struct{ e }", "type T struct{}", "p.T.A"},
		{"changed JSON name", "type T struct{ A int `json:\"a\"` }", "type T struct{ A int `json:\"b\"` }", "p.T.A"},
		{"no longer comparable", "type T struct{}", "type T struct{ s []int }", "p.T"},
		{"pointer receiver", "type T int; func (T) M() {}", "type T int; func (*T) M() {}", "p.T.M"},
		{"new method of an open interface", "type I interface{ M() }", "type I interface{ M(); N() }", "p.I"},
		{"lost implementation", sealed + "func (T) m() {}", sealed, "p.T"},
		{"alias that became a type", "type T int; type U = T", "type T int; type U T", "p.U"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := breakingChanges(parse(t, c.before), parse(t, c.after))
			if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want+":")) {
				t.Errorf("got %q, want a change of %q", got, c.want)
			}
		})
	}
}

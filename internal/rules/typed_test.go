//go:build rules

package rules

import (
	"errors"
	"go/ast"
	"go/build"
	"go/importer"
	"go/types"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// typed is source code together with its type information.
type typed struct {
	files []*file
	info  *types.Info
}

func newTyped() *typed {
	return &typed{info: &types.Info{
		Defs:  map[*ast.Ident]types.Object{},
		Uses:  map[*ast.Ident]types.Object{},
		Types: map[ast.Expr]types.TypeAndValue{},
	}}
}

// add type-checks one package and returns its first error. The information is usable all the same.
func (code *typed) add(imp types.Importer, dir string, files []*file) error {
	var syntax []*ast.File
	for _, f := range files {
		syntax = append(syntax, f.syntax)
	}
	conf := types.Config{Importer: imp, Error: func(error) {}}
	_, err := conf.Check(module+"/"+dir, fset, syntax, code.info)
	code.files = append(code.files, files...)
	return err
}

// checkedCode caches the result of linkedCode, which takes seconds. The tests of this package run sequentially.
var checkedCode *typed

// linkedCode type-checks the code for this platform that users link into their programs.
func linkedCode(t *testing.T) *typed {
	t.Helper()
	if checkedCode != nil {
		return checkedCode
	}
	linked := dirs(func(f *file) bool {
		forPlatform, _ := build.Default.MatchFile(filepath.Join(root, f.dir()), path.Base(f.name))
		return forPlatform && roomOf(f.name) != "integration_test" && (f.library() || !f.test() && (f.dir() == "otel" || f.dir() == "redis"))
	})
	var ours []string
	for dir, files := range linked {
		if !files[0].nested() {
			ours = append(ours, module+"/"+dir)
		}
	}
	imp, code := exportData(t, ours...), newTyped()
	for _, dir := range slices.Sorted(maps.Keys(linked)) {
		// The dependencies of the other modules are not compiled here, so their types stay unknown.
		if err := code.add(imp, dir, linked[dir]); err != nil && !linked[dir][0].nested() {
			t.Fatal(err)
		}
	}
	checkedCode = code
	return code
}

// exportData imports the given packages and their dependencies, as the compiler sees them.
func exportData(t *testing.T, packages ...string) types.Importer {
	t.Helper()
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}"}
	out := goCommand(t, append(args, packages...)...)
	exports := map[string]string{}
	for line := range strings.Lines(out) {
		name, data, _ := strings.Cut(strings.TrimSpace(line), "\t")
		exports[name] = data
	}
	return importer.ForCompiler(fset, "gc", func(p string) (io.ReadCloser, error) {
		if exports[p] == "" {
			return nil, errors.New("no export data of " + p)
		}
		return os.Open(exports[p])
	})
}

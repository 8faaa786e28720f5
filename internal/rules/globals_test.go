//go:build rules

package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// globals are the package-level variables that may hold state, and why.
var globals = map[string]string{
	"embedded/internal/natsimpl/timers.expected":           "it mirrors the timers of nats-server",
	"embedded/internal/natsimpl/timers.heartbeatInterval":  "it is a variable of nats-server",
	"embedded/internal/natsimpl/timers.maxElectionTimeout": "it is a variable of nats-server",
	"embedded/internal/natsimpl/timers.minElectionTimeout": "it is a variable of nats-server",
	"embedded/internal/natsimpl/timers.isPinned":           "it says who has set the timers of nats-server",
	"embedded/internal/natsimpl.mu":                        "it guards the variables of nats-server, which a process has only once",
	"embedded/internal/natsimpl.started":                   "it guards the variables of nats-server, which a process has only once",
	"embedded/internal/natsimpl.electionTimeout":           "it mirrors a timer of nats-server",
	"internal/natsio.connections":                          "it caches what reads have learned about a connection, which the application owns",
	"internal/encoding/exactjson.layouts":                  "it memoizes a pure function of a type, as encoding/json does",
}

// TestNothingGlobal checks that a library keeps no state in package-level variables.
func TestNothingGlobal(t *testing.T) {
	found := mutableVariables(linkedCode(t))
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if globals[name] == "" {
			t.Errorf("the variable %s %s: make it a constant, a field, or a value of internal/core", name, found[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(globals)) {
		if found[name] == "" {
			t.Errorf("%s is not a mutable variable any more: take it off the list", name)
		}
	}
}

// mutableVariables returns the package-level variables that are not constants in all but name, each with the reason.
// It does not follow a map, slice or pointer that is copied and then modified.
func mutableVariables(code *typed) map[string]string {
	found := map[string]string{}
	report := func(v *types.Var, reason string) {
		if v != nil && v.Name() != "_" && strings.HasPrefix(v.Pkg().Path(), module) {
			found[strings.TrimPrefix(v.Pkg().Path(), module+"/")+"."+v.Name()] = reason
		}
	}
	for _, f := range code.files {
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			for _, target := range code.modifiedBy(n) {
				report(code.globalBehind(target), "is modified at "+at(n.Pos()))
			}
			if spec, ok := n.(*ast.ValueSpec); ok {
				for _, name := range spec.Names {
					if v := asGlobal(code.info.Defs[name]); v != nil && whyStateful(v.Type()) != "" {
						report(v, whyStateful(v.Type()))
					}
				}
			}
			return true
		})
	}
	return found
}

// modifiedBy returns the expressions that n writes to or takes the address of.
func (code *typed) modifiedBy(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.UnaryExpr:
		if n.Op == token.AND {
			return []ast.Expr{n.X}
		}
	case *ast.CallExpr:
		if name, ok := n.Fun.(*ast.Ident); ok && slices.Contains([]string{"clear", "copy", "delete"}, name.Name) {
			return n.Args[:min(len(n.Args), 1)]
		}
	case *ast.SelectorExpr:
		if method, ok := code.info.Uses[n.Sel].(*types.Func); ok && method.Signature().Recv() != nil {
			if pointer, ok := method.Signature().Recv().Type().(*types.Pointer); ok && !isImmutable(pointer.Elem()) {
				return []ast.Expr{n.X}
			}
		}
	}
	return nil
}

// globalBehind returns the package-level variable that e is, or is a part of.
func (code *typed) globalBehind(e ast.Expr) *types.Var {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return asGlobal(code.info.Uses[e])
	case *ast.SelectorExpr:
		if v := asGlobal(code.info.Uses[e.Sel]); v != nil {
			return v
		}
		return code.globalBehind(e.X)
	case *ast.IndexExpr:
		return code.globalBehind(e.X)
	case *ast.SliceExpr:
		return code.globalBehind(e.X)
	case *ast.StarExpr:
		return code.globalBehind(e.X)
	}
	return nil
}

func asGlobal(o types.Object) *types.Var {
	if v, ok := o.(*types.Var); ok && v.Pkg() != nil && v.Parent() == v.Pkg().Scope() {
		return v
	}
	return nil
}

// whyStateful says why a package-level variable of a type would be pointless unless it changes, or returns "".
func whyStateful(t types.Type) string {
	if basic, ok := t.Underlying().(*types.Basic); ok && basic.Kind() != types.Invalid {
		return "can be a constant unless something changes it"
	}
	if _, ok := t.Underlying().(*types.Signature); ok {
		return "holds a function, which can be replaced or keep state"
	}
	if synchronizes(t) {
		return "contains a lock, an atomic value or a channel"
	}
	return ""
}

// synchronizes reports whether a value of type t contains a means of sharing it between goroutines.
func synchronizes(t types.Type) bool {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	if named, ok := t.(*types.Named); ok && named.Obj().Pkg() != nil && strings.HasPrefix(named.Obj().Pkg().Path(), "sync") {
		return true
	}
	switch underlying := t.Underlying().(type) {
	case *types.Chan:
		return true
	case *types.Struct:
		for field := range underlying.Fields() {
			if _, isPointer := field.Type().(*types.Pointer); !isPointer && !isImmutable(t) && synchronizes(field.Type()) {
				return true
			}
		}
	}
	return false
}

// isImmutable reports whether t never changes, although its methods have pointer receivers.
func isImmutable(t types.Type) bool {
	return slices.Contains([]string{"regexp.Regexp", "strings.Replacer"}, t.String())
}

// parseSample type-checks the files of a small package p. Each source lacks only the package clause.
func parseSample(t *testing.T, imp types.Importer, sources ...string) *typed {
	t.Helper()
	var parsed []*file
	for i, source := range sources {
		name := path.Join("p", string(rune('a'+i))+".go")
		syntax, err := parser.ParseFile(fset, name, "package p\n"+source, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		parsed = append(parsed, &file{name: name, syntax: syntax})
	}
	code := newTyped()
	if err := code.add(imp, "p", parsed); err != nil {
		t.Fatal(err)
	}
	return code
}

func TestMutableVariablesAreFound(t *testing.T) {
	imp := exportData(t, "regexp", "sync/atomic")
	for source, mutable := range map[string]bool{
		`import "errors"; var v = errors.New("")`:                                    false,
		`import "regexp"; var v = regexp.MustCompile(""); var _ = v.MatchString("")`: false,
		`var v = map[int]int{1: 2}; func f() int { return v[1] }`:                    false,
		`var v = []int{1}; func f() { v := []int{2}; v[0] = 1 }`:                     false,

		`var v = 1`:                     true,
		`var v = func() {}`:             true,
		`var v = make(chan int)`:        true,
		`import "sync"; var v sync.Map`: true,
		`import "sync/atomic"; var v = new(struct{ n atomic.Int32 })`:    true,
		`var v = map[int]int{}; func f() { v[1]++ }`:                     true,
		`var v = map[int]int{}; func f() { delete(v, 1) }`:               true,
		`var v []int; func f() { v = append(v, 1) }`:                     true,
		`var v struct{ n int }; func f() *int { return &v.n }`:           true,
		`type t struct{}; func (*t) m() {}; var v t; func f() { v.m() }`: true,
	} {
		if got := mutableVariables(parseSample(t, imp, source)); (got["p.v"] != "") != mutable {
			t.Errorf("%s: got %q", source, got)
		}
	}
}

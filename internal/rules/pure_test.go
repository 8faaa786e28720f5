//go:build rules

package rules

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// purityClaim is how a comment declares its file to be pure. In the first paragraph of a package comment, it covers the
// whole package.
var purityClaim = regexp.MustCompile(`no clock,? and (does|do) no I/O`)

// coreBranches is the number of branches from which a file without effects counts as a core, and has to say so.
const coreBranches = 15

// TestPureCores checks that the code which makes the decisions has no clock, randomness, goroutines, locks, logging or
// I/O, neither directly nor through a function that it calls. There is no list to forget: a file that claims to be pure
// must be, and a file with much logic that is pure must claim it, so that it stays that way.
func TestPureCores(t *testing.T) {
	for _, problem := range checkPurity(linkedCode(t)) {
		t.Error(problem)
	}
}

func checkPurity(code *typed) (problems []string) {
	purePackages := map[string]bool{}
	for _, f := range code.files {
		summary, _, _ := strings.Cut(f.syntax.Doc.Text(), "\n\n")
		purePackages[f.dir()] = purePackages[f.dir()] || claimsPurity(summary)
	}
	impure := code.impureFunctions()
	for _, f := range code.files {
		claimed := purePackages[f.dir()] || slices.ContainsFunc(f.syntax.Comments, func(c *ast.CommentGroup) bool {
			return claimsPurity(c.Text())
		})
		var effect string
		for _, decl := range f.syntax.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && effect == "" {
				effect = code.findEffect(fn, impure)
			}
		}
		switch {
		case claimed && effect != "":
			problems = append(problems, fmt.Sprintf("%s claims to be pure, but %s", f.name, effect))
		case !claimed && effect == "" && !f.nested() && countBranches(f) >= coreBranches:
			problems = append(problems, f.name+` is pure: say in a comment that it "has no clock and does no I/O"`)
		}
	}
	return problems
}

func claimsPurity(comment string) bool {
	return purityClaim.MatchString(strings.Join(strings.Fields(comment), " "))
}

func countBranches(f *file) (branches int) {
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		switch n.(type) {
		case *ast.IfStmt, *ast.CaseClause, *ast.ForStmt, *ast.RangeStmt:
			branches++
		}
		return true
	})
	return branches
}

// impureFunctions returns the first effect of each function that has one, by the function's full name.
func (code *typed) impureFunctions() map[string]string {
	impure := map[string]string{}
	for known := -1; known < len(impure); {
		known = len(impure)
		for _, f := range code.files {
			for _, decl := range f.syntax.Decls {
				fn, ok := decl.(*ast.FuncDecl)
				if !ok {
					continue
				}
				name := code.info.Defs[fn.Name].(*types.Func).FullName()
				if impure[name] != "" {
					continue
				}
				if effect := code.findEffect(fn, impure); effect != "" {
					impure[name] = effect
				}
			}
		}
	}
	return impure
}

// findEffect describes the first effect of a function, or returns "". A callback or an interface of this module has
// none, because the caller decides what it does.
func (code *typed) findEffect(fn *ast.FuncDecl, impure map[string]string) (effect string) {
	ast.Inspect(fn, func(n ast.Node) bool {
		if effect != "" {
			return false
		}
		switch n := n.(type) {
		case *ast.GoStmt:
			effect = at(n.Pos()) + " starts a goroutine"
		case *ast.SendStmt, *ast.SelectStmt:
			effect = at(n.Pos()) + " uses a channel"
		case *ast.UnaryExpr:
			if n.Op == token.ARROW {
				effect = at(n.Pos()) + " uses a channel"
			}
		case *ast.Ident:
			if callee, ok := code.info.Uses[n].(*types.Func); ok && callee.Pkg() != nil {
				if hasEffect(callee) {
					effect = at(n.Pos()) + " calls " + callee.FullName()
				} else if inner := impure[callee.Origin().FullName()]; inner != "" {
					effect = at(n.Pos()) + " calls " + callee.Name() + ", and " + inner
				}
			}
		}
		return true
	})
	return effect
}

var (
	// effectful matches the functions of other modules that have an effect.
	effectful = regexp.MustCompile(`^(\(\*?)?(` +
		`(context|crypto/rand|database/sql|log|log/slog|math/rand|math/rand/v2|net|net/http|os|os/exec|runtime|sync|sync/atomic|syscall)\.|` +
		`github\.com/(nats-io|cenkalti)/|golang\.org/x/sys/|fmt\.Print|` +
		`time\.(Now|Since|Until|Sleep|After|AfterFunc|NewTimer|NewTicker|Tick|Timer\).*|Ticker\).*)$)`)
	// harmless matches those among them that only compute.
	harmless = regexp.MustCompile(`nats\.go\.(Header\)|NewMsg$)|^net\.(SplitHostPort|JoinHostPort|ParseIP)$|^net/http\.StatusText$|` +
		`backoff/v4\.Permanent$|server/avl\.`)
)

func hasEffect(f *types.Func) bool {
	return effectful.MatchString(f.FullName()) && !harmless.MatchString(f.FullName())
}

func TestImpureCodeIsFound(t *testing.T) {
	const claim = "// This file has no clock\n// and does no I/O.\n"
	core := "func f(n int) {" + strings.Repeat("if n > 0 { n-- };", coreBranches) + "}"
	imp := exportData(t, "math/rand/v2", "sync", "time", "github.com/nats-io/nats.go")
	for _, c := range []struct {
		want    string
		sources []string
	}{
		{"", []string{claim + `import "time"; func f(now time.Time, g func()) bool { g(); return now.After(now) }`}},
		{"", []string{`import "time"; func f() { time.Now() }`}},
		{"", []string{claim + core}},
		{"is pure", []string{core}},
		{"time.Now", []string{claim + `import "time"; func f() { time.Now() }`}},
		{"rand", []string{claim + `import "math/rand/v2"; func f() int { return rand.IntN(2) }`}},
		{"Lock", []string{claim + `import "sync"; func f(m *sync.Mutex) { m.Lock() }`}},
		{"goroutine", []string{claim + `func f() { go f() }`}},
		{"channel", []string{claim + `func f(c chan int) { <-c }`}},
		{"Publish", []string{
			claim + `func f() { g() }`,
			`import "github.com/nats-io/nats.go"; func g() { h[int](nil) }; func h[T any](nc *nats.Conn) { nc.Publish("", nil) }`,
		}},
	} {
		got := strings.Join(checkPurity(parseSample(t, imp, c.sources...)), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.sources, got, c.want)
		}
	}
}

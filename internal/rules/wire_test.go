//go:build rules

package rules

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestHeadersAreDocumented: docs/internals/wire.md has every header of the protocol.
func TestHeadersAreDocumented(t *testing.T) {
	doc := read(t, "docs/internals/wire.md")
	headers := 0
	for _, f := range files() {
		if !f.library() {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			lit, ok := n.(*ast.BasicLit)
			if !ok || lit.Kind != token.STRING {
				return true
			}
			text, err := strconv.Unquote(lit.Value)
			if err != nil || !strings.HasPrefix(text, "Catga-") || len(text) == len("Catga-") || strings.Contains(text, " ") {
				return true
			}
			headers++
			if !strings.Contains(doc, text) {
				t.Errorf("%s: docs/internals/wire.md does not mention the header %s", at(lit.Pos()), text)
			}
			return true
		})
	}
	if headers == 0 {
		t.Error("no header found")
	}
}

// protocolName matches a string literal that spells a name of the protocol, or the beginning of one.
var protocolName = regexp.MustCompile(`^(` + strings.Join([]string{
	`(Catga-|Job-Again)[\w-]*`,                                                     // headers
	`\S*(KV_|\$KV\.|catga-(beats|locks|jobs|state|serve))\S*`,                      // buckets
	`_?(WORK|MAIL|LATER|FANOUT|KEYS|TOPICS)|_DEAD|\S*catga_(%s\S*|\w+_[A-Z]+\S*)?`, // streams
	`catga\.(%s\S*|(keys|schedule|start)\.\S*|>)?`,                                 // subjects and locks
	`\.?(work|node|all|any|later|due|keys?|keyed|dead|topic|live|reg|lock|job|state|call|inbox|ping|on|touch|beat)\.(cron\.)?[>*.]*`,
	`[wn]:`, // consumers
}, "|") + `)$`)

// TestOnlyWireSpellsNames: libraries and the command take the names of streams, buckets, subjects, consumers and headers
// from internal/wire. Tests spell them out on purpose, so that they notice a change.
func TestOnlyWireSpellsNames(t *testing.T) {
	const userNames = "embedded/internal/instance/users.go" // The server's own NATS users start with "catga." too.
	inWire := 0
	for _, f := range files() {
		if f.test() || f.name == userNames || slices.Contains([]string{"benchmarks", "examples", "integration_test"}, roomOf(f.dir())) {
			continue
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			lit, ok := n.(*ast.BasicLit)
			if !ok || lit.Kind != token.STRING {
				return true
			}
			switch text, _ := strconv.Unquote(lit.Value); {
			case !protocolName.MatchString(text):
			case f.dir() == "internal/wire":
				inWire++
			default:
				t.Errorf("%s: %s is a name of the protocol: take it from internal/wire, or add it there", at(lit.Pos()), lit.Value)
			}
			return true
		})
	}
	if inWire == 0 {
		t.Error("the pattern matches no name in internal/wire")
	}
}

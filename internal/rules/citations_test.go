//go:build rules

package rules

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// forwardingPage is no part of the manual. It exists only because releases cite it.
const forwardingPage = "docs/dashboard-api.md"

// permanentCitations are the places that any release cites in an error, a finding, an alert file, the output of the
// command or a link in its godoc. Those releases are still in use, so never remove an entry.
var permanentCitations = []string{
	forwardingPage,
	"docs/backups.md#a-stream-has-no-leader",
	"docs/backups.md#restore-one-state-store",
	"docs/concepts.md#choose-between-similar-operations",
	"docs/embedded.md#lost-quorum",
	"docs/getting-started.md",
	"docs/observability.md",
	"docs/observability.md#metrics",
	"docs/operations.md",
	"docs/operations.md#leaf-nodes", // ErrSecondJetStream cites the page for this section.
	"docs/sql.md",
	"docs/troubleshooting.md",
}

var citation = regexp.MustCompile(`\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?`)

// TestCitationsResolve checks the places in the manual that code cites, including permanentCitations above.
func TestCitationsResolve(t *testing.T) {
	all := paths()
	for _, name := range all {
		if !slices.Contains([]string{".go", ".yml", ".js"}, path.Ext(name)) || strings.Contains(name, "testdata/") {
			continue
		}
		for _, cited := range citation.FindAllString(read(t, name), -1) {
			page, anchor, hasAnchor := strings.Cut(cited, "#")
			if !slices.Contains(all, page) {
				t.Errorf("%s cites %s, which does not exist", name, page)
			} else if hasAnchor && !hasHeading(read(t, page), anchor) {
				t.Errorf("%s cites %s, which has no heading #%s", name, page, anchor)
			}
		}
	}
}

// TestCitationsInMessagesArePermanent keeps permanentCitations complete for the next release.
func TestCitationsInMessagesArePermanent(t *testing.T) {
	for _, f := range files() {
		if f.test() {
			continue
		}
		for node := range ast.Preorder(f.syntax) {
			literal, isLiteral := node.(*ast.BasicLit)
			if !isLiteral {
				continue
			}
			for _, cited := range citation.FindAllString(literal.Value, -1) {
				if !slices.Contains(permanentCitations, cited) {
					t.Errorf("%s: add %s to permanentCitations", at(literal.Pos()), cited)
				}
			}
		}
	}
}

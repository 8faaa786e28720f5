//go:build rules

package rules

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var citation = regexp.MustCompile(`\bdocs/[a-z/-]+\.md(#[a-z0-9-]+)?`)

// TestCitationsResolve checks the places in the manual that code cites.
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

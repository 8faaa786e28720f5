//go:build rules

package rules

import (
	"context"
	"encoding/json"
	"go/parser"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

func markdown() []string {
	var out []string
	for _, name := range paths() {
		if path.Ext(name) == ".md" && !strings.Contains(name, "testdata/") {
			out = append(out, name)
		}
	}
	return out
}

var testName = regexp.MustCompile("`((?:Test|Example|Fuzz|Benchmark)[A-Z_]?[A-Za-z0-9_]*)(?:/[^`]*)?`")

// TestNamedTestsExist: a test that a document names is in the tree.
func TestNamedTestsExist(t *testing.T) {
	tests := testNames()
	for _, name := range markdown() {
		for _, m := range testName.FindAllStringSubmatch(read(t, name), -1) {
			if m[1] != "TestMain" && m[1] != "TestXxx" && tests[m[1]] == nil {
				t.Errorf("%s names %s, which does not exist", name, m[1])
			}
		}
	}
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ +(.*)$`)
	fence   = regexp.MustCompile("(?s)\n```.*?\n```")
	noSlug  = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// TestLinksResolve: relative links lead to a file, and to a heading in it.
func TestLinksResolve(t *testing.T) {
	all := paths()
	for _, name := range markdown() {
		for _, m := range link.FindAllStringSubmatch(fence.ReplaceAllString(read(t, name), ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target, anchor, _ := strings.Cut(m[1], "#")
			file := name
			if target != "" {
				file = path.Join(path.Dir(name), target)
			}
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Errorf("%s: %s leads nowhere", name, m[1])
				continue
			}
			if anchor == "" || !slices.Contains(all, file) {
				continue
			}
			if !hasHeading(read(t, file), anchor) {
				t.Errorf("%s: %s has no heading #%s", name, file, anchor)
			}
		}
	}
}

func hasHeading(page, anchor string) bool {
	return slices.ContainsFunc(heading.FindAllStringSubmatch(page, -1), func(h []string) bool {
		title := strings.ToLower(strings.TrimSpace(h[1]))
		return strings.ReplaceAll(noSlug.ReplaceAllString(title, ""), " ", "-") == anchor
	})
}

// machinePath is a path that exists on one machine only. The pattern is
// written so that it does not find itself.
var machinePath = regexp.MustCompile(`(^|[^A-Za-z0-9_.*>#-])/(w[o]rk|r[o]ot|h[o]me)/[A-Za-z0-9_.-]`)

// TestNoMachinePaths: no file has a path of a developer's machine.
func TestNoMachinePaths(t *testing.T) {
	for _, name := range paths() {
		for i, line := range strings.Split(read(t, name), "\n") {
			if machinePath.MatchString(line) {
				t.Errorf("%s:%d: a path of one machine: %.100s", name, i+1, line)
			}
		}
	}
}

// conflict is what a merge leaves where it did not know what to do.
var conflict = regexp.MustCompile(`(?m)^(<{7}|={7}|>{7})( .*)?$`)

// TestNoConflictMarkers: no merge was left half-way.
func TestNoConflictMarkers(t *testing.T) {
	for _, name := range paths() {
		if m := conflict.FindString(read(t, name)); m != "" {
			t.Errorf("%s: %q is left of a merge", name, m)
		}
	}
}

// TestDecisionsListDependencies: docs/internals/decisions.md says of every direct
// dependency why it is there, and of no other.
func TestDecisionsListDependencies(t *testing.T) {
	var mod struct {
		Require []struct {
			Path     string
			Indirect bool
		}
	}
	if err := json.Unmarshal([]byte(goCommand(t, "mod", "edit", "-json")), &mod); err != nil {
		t.Fatal(err)
	}
	required := map[string]bool{}
	for _, r := range mod.Require {
		if !r.Indirect {
			required[r.Path] = true
		}
	}
	listed := map[string]bool{}
	row := regexp.MustCompile("^\\| `([^`]+)` \\|.*[a-z]")
	_, section, _ := strings.Cut(read(t, "docs/internals/decisions.md"), "## Dependencies")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if m := row.FindStringSubmatch(line); m != nil {
			listed[m[1]] = true
		}
	}
	for _, p := range slices.Sorted(maps.Keys(required)) {
		if !listed[p] {
			t.Errorf("docs/internals/decisions.md has no line for %s", p)
		}
	}
	for _, p := range slices.Sorted(maps.Keys(listed)) {
		if !required[p] {
			t.Errorf("docs/internals/decisions.md lists %s, which go.mod does not require", p)
		}
	}
}

// TestReadmeCommands: the first block of commands has those that a reader is
// told to run. After the first one, .ci/run takes them from there.
func TestReadmeCommands(t *testing.T) {
	_, block, _ := strings.Cut(read(t, "README.md"), "\n```sh\n")
	block, _, _ = strings.Cut(block, "```")
	var commands []string
	for line := range strings.Lines(block) {
		command, _, _ := strings.Cut(line, "#")
		commands = append(commands, strings.TrimSpace(command))
	}
	if want := []string{"git clone https://github.com/catga/catga-go && cd catga-go", "go run ./cmd/catga demo", "go test ./..."}; !slices.Equal(commands, want) {
		t.Errorf("README.md begins with the commands %q, want %q", commands, want)
	}
}

// TestTroubleshootingKnowsTheErrors: the texts of errors in docs/troubleshooting.md are those of the code.
func TestTroubleshootingKnowsTheErrors(t *testing.T) {
	var known strings.Builder
	known.WriteString(nats.ErrNoServers.Error() + context.DeadlineExceeded.Error() + "insufficient storage resources") // the last one is from nats-server
	for _, f := range files() {
		if !f.test() {
			known.WriteString(read(t, f.name))
		}
	}
	text, _, _ := strings.Cut(read(t, "docs/troubleshooting.md"), "## Messages that do not run")
	rows := regexp.MustCompile("(?m)^\\| `([^`]+)` \\|").FindAllStringSubmatch(text, -1)
	if len(rows) == 0 {
		t.Error("no errors")
	}
	for _, m := range rows {
		if !strings.Contains(known.String(), m[1]) {
			t.Errorf("no error of the code contains %q", m[1])
		}
	}
}

// TestGoBlocksParse: Go code in the documents is Go code.
func TestGoBlocksParse(t *testing.T) {
	block := regexp.MustCompile("(?s)\n```go\n(.*?)\n```")
	for _, name := range markdown() {
		for _, m := range block.FindAllStringSubmatch(read(t, name), -1) {
			src := m[1]
			_, whole := parser.ParseFile(fset, "", src, 0)
			_, body := parser.ParseFile(fset, "", "package p\nfunc _() {\n"+src+"\n}", 0)
			_, decls := parser.ParseFile(fset, "", "package p\n"+src, 0)
			if whole != nil && body != nil && decls != nil {
				t.Errorf("%s: a block is not Go: %v\n%s", name, body, src)
			}
		}
	}
}

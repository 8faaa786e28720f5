//go:build rules

package rules

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const upstreamPage = "docs/internals/upstream.md"

// TestUpstreamEntriesNameCodeAndTests checks that each entry names functions that exist, and a test. TestNamedTestsExist
// checks that the tests exist.
func TestUpstreamEntriesNameCodeAndTests(t *testing.T) {
	function := regexp.MustCompile(`\[.(\w+).\]\(\.\./\.\./([^)]+\.go)\)`)
	for line := range strings.Lines(read(t, upstreamPage)) {
		if !strings.HasPrefix(line, "| ") || strings.Contains(line, "| Test |") {
			continue
		}
		if !function.MatchString(line) || !testName.MatchString(line) {
			t.Errorf("%s: this entry lacks a function or a test: %s", upstreamPage, line)
		}
		for _, m := range function.FindAllStringSubmatch(line, -1) {
			if !regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + m[1] + `\(`).MatchString(read(t, m[2])) {
				t.Errorf("%s names %s, which %s does not declare", upstreamPage, m[1], m[2])
			}
		}
	}
}

// TestUpstreamTextsExist checks that the source of nats-server still has each text that the page quotes.
func TestUpstreamTextsExist(t *testing.T) {
	dir := goCommand(t, "list", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2/server")
	names, _ := filepath.Glob(filepath.Join(strings.TrimSpace(dir), "*.go"))
	var source strings.Builder
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		code, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(code)
	}
	quotes := regexp.MustCompile(`"([^"]+)"`).FindAllStringSubmatch(read(t, upstreamPage), -1)
	if len(quotes) == 0 {
		t.Errorf("%s quotes no texts", upstreamPage)
	}
	for _, m := range quotes {
		if !strings.Contains(source.String(), m[1]) {
			t.Errorf("nats-server no longer has the text %q: see %s", m[1], upstreamPage)
		}
	}
}

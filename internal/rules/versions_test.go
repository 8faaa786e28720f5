//go:build rules

package rules

import (
	"regexp"
	"strings"
	"testing"
)

// TestWorkspaceSelectsTheVersionsOfGoMod checks that the tests, which run in the workspace, use the dependencies that
// users get. A difference would also compile nats-server twice.
func TestWorkspaceSelectsTheVersionsOfGoMod(t *testing.T) {
	required := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^(?:\t|require )(\S+) (v\S+)`).FindAllStringSubmatch(read(t, "go.mod"), -1) {
		required[m[1]] = m[2]
	}
	const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}{{end}}{{end}}"
	selected := map[string]string{}
	for line := range strings.Lines(goCommand(t, "list", "-deps", "-f", format, "./...")) {
		name, version, _ := strings.Cut(strings.TrimSpace(line), " ")
		selected[name] = version
	}
	if len(selected) == 0 {
		t.Fatal("the root module has no dependencies")
	}
	for name, version := range selected {
		if version != required[name] {
			t.Errorf("go.mod requires %s %s, but the workspace selects %s: run GOWORK=off go get %[1]s@%[3]s",
				name, required[name], version)
		}
	}
}

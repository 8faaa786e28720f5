package releasetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestMissingHistoryIsExplained(t *testing.T) {
	if _, err := Checkout("0000000"); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("%v must say how to get the history", err)
	}
}

func TestEveryInputChangesTheKeyOfACachedProgram(t *testing.T) {
	deps, src := t.TempDir(), t.TempDir()
	write := func(dir, name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var tags []string
	keys := map[string]bool{}
	for _, step := range []struct {
		name   string
		change func()
		isNew  bool
	}{
		{"first build", func() { write(deps, "go.mod", "module a\n") }, true},
		{"new file", func() { write(src, "main.go", "a") }, true},
		{"changed file", func() { write(src, "main.go", "b") }, true},
		{"other directory", func() { src = t.TempDir(); write(src, "main.go", "b") }, false},
		{"dependencies", func() { write(deps, "go.mod", "module b\n") }, true},
		{"tags", func() { tags = []string{"second"} }, true},
		{"build flags", func() { t.Setenv("GOFLAGS", "-tags=other") }, true},
	} {
		step.change()
		key, err := hashInputs(deps, src, tags)
		if err != nil || keys[key] == step.isNew {
			t.Errorf("%s: the key %s is new: %v, want %v (%v)", step.name, key, !keys[key], step.isNew, err)
		}
		keys[key] = true
	}
}

func TestOnlyAdditionsPassTheGoldenFile(t *testing.T) {
	golden := filepath.Join(t.TempDir(), "golden.txt")
	check := func(document string) error {
		facts := Facts{}
		if err := facts.AddJSON("nodes", []byte(document)); err != nil {
			t.Fatal(err)
		}
		return facts.Check(golden)
	}
	if check(`[{"n": 1, "state": "online", "text": "a"}]`) == nil {
		t.Error("a golden file that did not exist passes")
	}
	for document, missing := range map[string]string{
		`[{"n": 2, "state": "online", "text": "b", "new": true}]`: "",
		`[{"state": "online", "text": "a"}]`:                      "nodes: $[].n number",
		`[{"n": "1", "state": "online", "text": "a"}]`:            "nodes: $[].n number",
		`[{"n": 1, "state": "up", "text": "a"}]`:                  "nodes: $[].state = online",
		`{"n": 1, "state": "online", "text": "a"}`:                "nodes: $ array",
	} {
		if err := check(document); (err == nil) != (missing == "") || err != nil && !strings.Contains(err.Error(), missing) {
			t.Errorf("%s: got %v, want %q to be missing", document, err, missing)
		}
	}
}

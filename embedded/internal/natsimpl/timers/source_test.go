package timers

import (
	"go/scanner"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// nats-server derives other windows from its timers, such as how long a follower counts as healthy. If this test fails
// after an update, check what the new uses do with shorter timers, and then correct the counts.
func TestServerUsesTheTimersAsReviewed(t *testing.T) {
	want := map[string]int{"hbInterval": 8, "minElectionTimeout": 7, "maxElectionTimeout": 2}
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2/server").Output()
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(strings.TrimSpace(string(dir)), "*.go"))
	got := map[string]int{}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
		for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
			if kind == token.IDENT && want[text] > 0 {
				got[text]++
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("nats-server mentions the timers %v times, want %v", got, want)
	}
}

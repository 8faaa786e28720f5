package failover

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
// after an update, check what the new uses do with shorter timers, and then correct the counts and testedServer.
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

func TestRefusesUntestedVersion(t *testing.T) {
	for version, tested := range map[string]bool{
		testedServer + ".0": true, testedServer + ".12-RC.1": true, testedServer + "0.0": false, "2.99.0": false, "3.0.0": false,
	} {
		if err := checkVersion(version); (err == nil) != tested || err != nil && !strings.Contains(err.Error(), version) {
			t.Errorf("%s: %v", version, err)
		}
	}
}

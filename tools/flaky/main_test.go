package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestRun runs real tests that use natstest and whose outcome in each run is scripted.
func TestRun(t *testing.T) {
	t.Chdir("../..") // The scripted tests live in the root module, because they import natstest.
	t.Setenv("GOWORK", "off")
	for _, c := range []struct {
		test, script string
		runs         int
		wantErr      string
	}{
		{"TestScenario", "pass", 1, ""},
		{"TestScenario", "late pass", 2, ""},
		{"TestScenario", "setup pass", 2, ""},
		{"TestScenario", "late late pass", 2, "TestScenario failed"},
		{"TestScenario", "setup setup pass", 2, "TestScenario failed"},
		{"TestScenario", "late fail pass", 2, "TestScenario failed"},
		{"TestScenario", "fail pass", 1, "TestScenario failed"},
		{"TestScenario", "lose pass", 1, "TestScenario failed"},
		{"TestScenario", "late+fail pass", 1, "TestScenario failed"},
		{"TestScenario", "fail+setup pass", 1, "TestScenario failed"},
		{"TestScenario", "cleanup+late pass", 1, "TestScenario failed"},
		{"TestScenario", "cleanup+setup pass", 1, "TestScenario failed"},
		{"TestScenario", "panic pass", 1, "TestScenario failed"},
		{"TestScenario", "late+child-race pass", 1, "TestScenario failed"},
		{"TestScenario", "late+exit pass", 1, "did not finish"},
		{"TestScenario", "late+leak pass", 1, "failed outside its tests"},
		{"TestSubtests/first", "setup pass", 2, ""},
		{"TestSubtests", "setup fail pass pass", 2, "TestSubtests failed"},
		{"TestFakeTime", "late pass", 1, "TestFakeTime failed"},
		{"TestFakeTime", "never pass", 1, "TestFakeTime failed"},
		{"TestMisspelled", "pass", 0, "no test ran"},
	} {
		t.Run(c.test+" "+c.script, func(t *testing.T) {
			history := filepath.Join(t.TempDir(), "history")
			t.Setenv("SCRIPT", c.script)
			t.Setenv("HISTORY", history)
			logs := t.TempDir()
			t.Setenv("FLAKY_LOGS", logs)
			var out, report strings.Builder
			err := run([]string{"-count=1", "-vet=off", "-ldflags=-s -w", "-run=" + c.test, "./internal/natstest/testdata/scripted"}, &out, &report)
			if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got the error %v, want %q\n%s", err, c.wantErr, &out)
			}
			data, _ := os.ReadFile(history) // The file is missing if no test ran.
			seeds := strings.Fields(string(data))
			if len(seeds) != c.runs || len(slices.Compact(slices.Clone(seeds))) > 1 {
				t.Errorf("ran with the seeds %v, want %d runs with one seed", seeds, c.runs)
			}
			log, _ := os.ReadFile(filepath.Join(logs, "scripted-"+c.test+".log")) // The file is missing if no test failed.
			if got, want := strings.Count(string(log), "a line of a long log"), 10_000*strings.Count(c.script, "late"); got != want {
				t.Errorf("%d lines of the logs are kept, want %d", got, want)
			}
			isListed := strings.Contains(report.String(), "RERUN")
			if want := c.runs > 1 && c.test != "TestSubtests"; isListed != want {
				t.Errorf("listed as a rerun: %v, want %v\n%s", isListed, want, &report)
			}
			if lines := strings.Count(out.String(), "\n"); lines > 4*maxLogLines {
				t.Errorf("printed %d lines", lines)
			}
		})
	}
}

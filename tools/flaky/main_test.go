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
		{"TestScenario", "fail pass", 2, ""},
		{"TestScenario", "fail fail pass", 3, ""},
		{"TestScenario", "fail fail fail pass", 3, "failed 2 more times"},
		{"TestScenario", "lose pass", 1, "guarantee was violated"},
		{"TestScenario", "fail lose pass", 2, "guarantee was violated"},
		{"TestScenario", "panic pass", 1, "data race or panic"},
		{"TestScenario", "child-race pass", 1, "data race or panic"},
		{"TestScenario", "exit pass", 1, "exited while tests were running"},
		{"TestScenario", "leak pass", 1, "failed outside its tests"},
		{"TestScenarioInSubtest", "fail pass", 2, ""},
		{"TestOrdinary", "fail pass", 1, "does not depend on real time"},
		{"TestOrdinaryBesideScenario", "fail pass", 1, "does not depend on real time"},
		{"TestMisspelled", "pass", 0, "no test ran"},
	} {
		t.Run(c.test+" "+c.script, func(t *testing.T) {
			history := filepath.Join(t.TempDir(), "history")
			t.Setenv("SCRIPT", c.script)
			t.Setenv("HISTORY", history)
			logs := t.TempDir()
			t.Setenv("FLAKY_LOGS", logs)
			var out, report strings.Builder
			err := run([]string{"-count=1", "-run=^" + c.test + "$", "./internal/natstest/testdata/scripted"}, &out, &report)
			if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got the error %v, want %q\n%s", err, c.wantErr, &out)
			}
			data, _ := os.ReadFile(history) // The file is missing if no test ran.
			seeds := strings.Fields(string(data))
			if len(seeds) != c.runs || len(slices.Compact(slices.Clone(seeds))) > 1 {
				t.Errorf("ran with the seeds %v, want %d runs with one seed", seeds, c.runs)
			}
			log, _ := os.ReadFile(filepath.Join(logs, "scripted-"+c.test+".log")) // The file is missing if no test failed.
			if got, want := strings.Count(string(log), "a line of a long log"), 10_000*strings.Count(c.script, "fail"); got != want {
				t.Errorf("%d lines of the logs are kept, want %d", got, want)
			}
			reported := strings.Contains(report.String(), c.test)
			if want := c.wantErr == "" && c.runs > 1; reported != want {
				t.Errorf("reported as flaky: %v, want %v\n%s", reported, want, &report)
			}
			if lines := strings.Count(out.String(), "\n"); lines > 4*maxLogLines {
				t.Errorf("printed %d lines", lines)
			}
		})
	}
}

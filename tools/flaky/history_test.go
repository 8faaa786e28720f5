package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestWhichHistoriesBlock(t *testing.T) {
	const fix = "p: wait for the leader\n\nDeflakes: p TestA\n"
	for _, c := range []struct {
		name, flakes, messages string // A flake is a date in 2026, and the rest of its line if that is not "p TestA 0".
		want                   bool
	}{
		{"two flakes", "01-01,01-02", "", false},
		{"three in 30 days", "01-01,01-02,01-31", "", true},
		{"three in 31 days", "01-01,01-02,02-01", "", false},
		{"three in a later window", "01-01,03-01,03-02,03-03", "", true},
		{"a later flake lifts nothing", "01-01,01-01,01-01,09-01", "", true},
		{"other tests", "01-01,01-01,01-01 p TestAB 0,01-01 q TestA 0", "", false},
		{"lines without a number of fixes", "01-01 p TestA,01-01 p TestA,01-01", "", true},
		{"fixed", "01-01,01-01,01-01", fix, false},
		{"another test is fixed", "01-01,01-01,01-01", "Deflakes: p TestAB\nDeflakes: q TestA\n", true},
		{"a mention is no fix", "01-01,01-01,01-01", "This needs Deflakes: p TestA\n", true},
		{"the count starts over", "01-01,01-01,01-02 p TestA 1,01-02 p TestA 1", fix, false},
		{"the fix did not work", "01-02 p TestA 1,01-02 p TestA 1,01-02 p TestA 1", fix, true},
		{"fixed again", "01-02 p TestA 1,01-02 p TestA 1,01-02 p TestA 1", fix + fix, false},
	} {
		var text strings.Builder
		for line := range strings.SplitSeq(c.flakes, ",") {
			if !strings.Contains(line, " ") {
				line += " p TestA 0"
			}
			text.WriteString("2026-" + line + "\n")
		}
		flakes, err := parseFlakes(text.String())
		if err != nil {
			t.Fatal(err)
		}
		if got := (history{flakes, countFixes(c.messages)}).isBlocked(testID{"p", "TestA"}); got != c.want {
			t.Errorf("%s: blocked is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestDamagedHistoryIsRefused(t *testing.T) {
	for _, text := range []string{"2026-01-01 p\n", "yesterday p TestA\n", "2026-01-01 p TestA x\n"} {
		if _, err := parseFlakes(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestCommitLiftsABlock(t *testing.T) {
	t.Chdir(t.TempDir())
	git := func(args ...string) {
		t.Helper()
		args = append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)
		if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	git("init")
	git("commit", "--allow-empty", "-m", "begin")
	test := []testID{{"p", "TestA"}}
	expect := func(when string, ran, flaky []testID, wantBlock bool) error {
		t.Helper()
		err := updateHistory("history", ran, flaky, time.Now())
		if (err != nil) != wantBlock {
			t.Fatalf("%s: got the error %v", when, err)
		}
		return err
	}
	_ = expect("first flake", test, test, false)
	_ = expect("second flake", test, test, false)
	_ = expect("third flake", test, test, true)
	_ = expect("run without the test", []testID{{"p", "TestB"}}, nil, false)
	_, advice, _ := strings.Cut(expect("clean run", test, nil, true).Error(), "\n")
	git("commit", "--allow-empty", "-m", "p: wait for the leader\n\n"+advice)
	_ = expect("flake after the fix", test, test, false)
	git("checkout", "HEAD^")
	_ = expect("branch without the fix", test, nil, true)
}

func TestThirdRerunFailsTheRun(t *testing.T) {
	t.Chdir("../..")
	t.Setenv("GOWORK", "off")
	path := filepath.Join(t.TempDir(), "flakes")
	t.Setenv("FLAKY_HISTORY", path)
	for i, script := range []string{"fail pass", "fail fail pass", "fail pass", "pass"} {
		t.Setenv("SCRIPT", script)
		t.Setenv("HISTORY", filepath.Join(t.TempDir(), "history"))
		err := run([]string{"-count=1", "-vet=off", "-run=^TestScenario$", "./internal/natstest/testdata/scripted"}, io.Discard, io.Discard)
		if wantBlock := i >= 2; (err != nil) != wantBlock || wantBlock && !strings.Contains(err.Error(), "is blocked") {
			flakes, _ := os.ReadFile(path)
			t.Errorf("run %d: got the error %v with the history\n%s", i+1, err, flakes)
		}
	}
}

//go:build linux

// Package citest tests .ci/run and its record, in scratch repositories with steps of their own.
package citest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const steps = `
step setup 60 code true
tier=gate
step compile 60 code mark compile
step manual 60 files mark manual
background_steps() {
	tier=checker
	step planted 60 code mark planted
}
start_background 19 background_steps
tier=release
step install 60 commit mark install
await_background
`

// A step logs its name, and then evaluates the variable ON_name.
const commands = `
mark() {
	echo "$1" >>"$MARKS"
	local script=ON_$1
	eval "${!script:-}"
}
tree_unchanged() { true; }
`

type checkout struct {
	t     *testing.T
	dir   string
	cache string // holds the record, and the log of the steps that ran
}

func newCheckout(t *testing.T) checkout {
	t.Parallel()
	c := checkout{t, t.TempDir(), t.TempDir()}
	source, err := filepath.Abs("../../.ci")
	if err != nil {
		t.Fatal(err)
	}
	c.shell(`git init -q; mkdir .ci; cp "$1/run" "$1/record" .ci; echo "$2" >.ci/steps; echo "$3" >.ci/commands
		echo /bin >.gitignore; echo 1 >main.go; echo 1 >README.md; git add .; git commit -qm begin`, source, steps, commands)
	return c
}

func (c checkout) try(script string, args ...string) (string, error) {
	cmd := exec.Command("bash", append([]string{"-ec", script, "test"}, args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), "XDG_CACHE_HOME="+c.cache, "CATGA_CI_RECORD=", "MARKS="+filepath.Join(c.cache, "marks"),
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c checkout) shell(script string, args ...string) string {
	c.t.Helper()
	out, err := c.try(script, args...)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// expect runs a script, checks its success and the steps that ran in alphabetical order, and returns its output.
func (c checkout) expect(script string, wantSuccess bool, wantSteps string) string {
	c.t.Helper()
	out, err := c.try(`: >"$MARKS"; ` + script)
	ran := strings.Join(strings.Fields(c.shell(`sort "$MARKS"`)), " ")
	if (err == nil) != wantSuccess || ran != wantSteps {
		c.t.Fatalf("%s: ran %q with the error %v, want %q and success %v\n%s", script, ran, err, wantSteps, wantSuccess, out)
	}
	return out
}

const all = "compile install manual planted"

func TestTiersAndPatternsSelectSteps(t *testing.T) {
	c := newCheckout(t)
	c.expect("bash .ci/run", true, "compile manual")
	c.expect("CI=true bash .ci/run", true, "compile manual") // The record must not shorten the gate.
	c.expect("bash .ci/run checker", true, "planted")
	c.expect("bash .ci/run full 'man|inst'", true, "install manual")
	c.expect("bash .ci/run install", false, "")
	c.expect("bash .ci/run full compile manual", false, "")
}

func TestPendingRunsWhatHasNotPassed(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_manual=false ON_planted=false bash .ci/run full", false, all)
	c.expect("bash .ci/run status", false, "")
	c.expect("bash .ci/run pending gate", true, "manual")
	c.expect("bash .ci/run pending", true, "planted")
	c.expect("bash .ci/run pending", true, "")
	if out := c.expect("bash .ci/run status", true, ""); strings.Count(out, "after 1 failed") != 2 {
		t.Errorf("the status hides the failures:\n%s", out)
	}
	c.expect("ON_compile=false bash .ci/run compile", false, "compile")
	c.expect("bash .ci/run pending", true, "compile")
}

func TestChangesMakeResultsObsolete(t *testing.T) {
	for change, want := range map[string]string{
		"git clone -q . bin/clone; cd bin/clone":  "",
		"touch bin/ignored main.go":               "",
		"git commit -q --amend -m reworded":       "install",
		"echo 2 >README.md":                       "install manual",
		"mkdir docs; echo 1 >docs/new.md":         "install manual",
		"echo 2 >main.go":                         all,
		"echo 1 >untracked.go":                    all,
		"rm main.go":                              all,
		"git mv main.go other.go":                 all,
		"chmod +x main.go":                        all,
		`export GOFLAGS="$GOFLAGS -tags=unusual"`: all,
	} {
		t.Run(change, func(t *testing.T) {
			c := newCheckout(t)
			c.expect("bash .ci/run pending", true, all)
			c.expect(change+"; bash .ci/run pending", true, want)
		})
	}
}

func TestDirtyTreeIsNotItsCommit(t *testing.T) {
	c := newCheckout(t)
	c.expect("echo 2 >main.go; bash .ci/run full", true, all)
	c.shell(`test "$(cut -f2 "$XDG_CACHE_HOME/catga-ci/record.tsv" | uniq)" = "$(git rev-parse HEAD)-dirty"`)
	c.shell(`test "$(git status --porcelain)" = " M main.go"`)
	c.expect("git stash -q; bash .ci/run pending", true, all)
	c.expect("git stash pop -q; git commit -qam change; bash .ci/run pending", true, "install")
}

func TestEditDuringARunIsNotRecorded(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_compile='echo 2 >main.go' ON_manual='echo 1 >main.go' bash .ci/run", true, "compile manual")
	c.expect("bash .ci/run pending gate", true, "compile manual")
}

func TestInterruptedRunResumes(t *testing.T) {
	c := newCheckout(t)
	c.expect(`ON_manual='kill -TERM "${CATGA_CI_RUN%-*}"; sleep 60' bash .ci/run`, false, "compile manual")
	c.expect("bash .ci/run pending gate", true, "manual")
}

func TestFailureInTheBackgroundFailsTheRun(t *testing.T) {
	c := newCheckout(t)
	if out := c.expect("ON_planted='echo the reason; false' bash .ci/run full", false, all); !strings.Contains(out, "the reason") {
		t.Errorf("the output of the step is missing:\n%s", out)
	}
}

func TestStepMustNotLeaveAProcess(t *testing.T) {
	newCheckout(t).expect("ON_planted='sleep 600 &' bash .ci/run checker", false, "planted")
}

// TestRealStepsAreValid plans the steps of this repository, without running them.
func TestRealStepsAreValid(t *testing.T) {
	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	c := checkout{t, filepath.Join(root, "..", ".."), t.TempDir()}
	if out := c.expect("bash .ci/run status", false, ""); !strings.Contains(out, "steps have not passed on this code") {
		t.Error(out)
	}
}

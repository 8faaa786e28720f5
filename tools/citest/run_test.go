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
step setup 60 true
tier=gate
background_steps() { step lint 60 mark lint; }
start_background 19 background_steps
await_background
tier=release
step a 60 mark a ./a
step b 60 mark b ./b/...
tier=hunt
step fuzz 60 mark fuzz
step seeds 60 mark seeds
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
		echo /bin >.gitignore; mkdir -p a/sub b/sub; echo 1 >main.go; echo '"README.md"' >b/b_test.go
		git add .; git commit -qm begin`, source, steps, commands)
	return c
}

func (c checkout) try(script string, args ...string) (string, error) {
	cmd := exec.Command("bash", append([]string{"-ec", script, "test"}, args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), "XDG_CACHE_HOME="+c.cache, "MARKS="+filepath.Join(c.cache, "marks"),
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

func TestCommandsAndPatternsSelectSteps(t *testing.T) {
	c := newCheckout(t)
	c.expect("bash .ci/run; bash .ci/run", true, "lint lint") // The record must not shorten the gate.
	c.expect("bash .ci/run release; bash .ci/run release b", true, "a b b")
	c.expect("bash .ci/run status", true, "") // The hunt decides nothing.
	c.expect(`ON_fuzz='((share <= 1801))' ON_seeds='((share > 3000))' bash .ci/run hunt 60`, true, "fuzz seeds")
	for _, wrong := range []string{"seeds", "release a b", "hunt", "hunt 1h"} {
		c.expect("bash .ci/run "+wrong, false, "")
	}
}

func TestReleaseCheckResumes(t *testing.T) {
	c := newCheckout(t)
	c.expect(`ON_b='kill -TERM "${CATGA_CI_RUN%-*}"; sleep 60' bash .ci/run release`, false, "a b")
	c.expect("ON_b=false bash .ci/run release", false, "b")
	c.expect("bash .ci/run status b", false, "")
	c.expect("bash .ci/run release", true, "b")
	if out := c.expect("bash .ci/run release", true, ""); !strings.Contains(out, "after 1 failed") {
		t.Errorf("the status hides the failure:\n%s", out)
	}
}

func TestChangeRepeatsOnlyTheStepsThatItTouches(t *testing.T) {
	for change, want := range map[string]string{
		"git clone -q . bin/clone; cd bin/clone":         "",
		"git commit -q --amend -m reworded":              "",
		"echo 2 >a/sub/x_test.go":                        "",
		"echo 2 >a/x_test.go":                            "a",
		"mkdir a/testdata; echo 2 >a/testdata/case.json": "a",
		"sed -i 's/mark a/& -long/' .ci/steps":           "a",
		"echo 2 >b/sub/x_test.go":                        "b",
		"echo 2 >README.md":                              "b",
		"echo 2 >main.go":                                "a b",
		"echo 1 >a/untracked.go":                         "a b",
		"rm main.go":                                     "a b",
		`export GOFLAGS="$GOFLAGS -tags=unusual"`:        "a b",
	} {
		t.Run(change, func(t *testing.T) {
			c := newCheckout(t)
			c.expect("bash .ci/run release", true, "a b")
			c.expect(change+"; bash .ci/run release", true, want)
		})
	}
}

func TestEditDuringARunIsNotRecorded(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_a='echo 2 >main.go' ON_b='echo 1 >main.go' bash .ci/run release", true, "a b")
	c.expect("bash .ci/run release", true, "a b")
}

func TestFailureInTheBackgroundFailsTheRun(t *testing.T) {
	if out := newCheckout(t).expect("ON_lint='echo the reason; false' bash .ci/run", false, "lint"); !strings.Contains(out, "the reason") {
		t.Errorf("the output of the step is missing:\n%s", out)
	}
}

func TestStepMustNotLeaveAProcess(t *testing.T) {
	newCheckout(t).expect("ON_lint='sleep 600 &' bash .ci/run", false, "lint")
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

//go:build linux

// Package citest tests .ci/run and its record, in scratch repositories with steps of their own.
package citest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const steps = `
reads_docs=manual
step setup 60 true
tier=gate
background_steps() { step lint 60 mark lint; }
start_background 19 background_steps
await_background
tier=release
for package in $(list_changes "$candidate" '*.go' | cut -f3 | xargs -r dirname | sort -u); do
	step "fix: ./$package" 60 mark "fix_${package##*/}" "./$package"
done
step 'long: state' 60 mark a ./integration_test/state
step MySQL 60 mark b ./integration_test/sql/...
step 'manual: guide' 60 mark docs ./examples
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
	c.shell(`git init -q; mkdir .ci; cp "$1/run" "$1/record" "$1/areas" "$1/part" .ci; echo "$2" >.ci/steps; echo "$3" >.ci/commands
		echo /bin >.gitignore; mkdir -p state sqltx otel internal/wire integration_test/{state,sql}; echo 1 >main.go
		echo 'require github.com/catga/catga-go v0.1.0' >otel/go.mod
		git add .; git commit -qm begin`, source, steps, commands)
	return c
}

func (c checkout) try(script string, args ...string) (string, error) {
	cmd := exec.Command("bash", append([]string{"-ec", script, "test"}, args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), "REASON=", "XDG_CACHE_HOME="+c.cache, "MARKS="+filepath.Join(c.cache, "marks"),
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
	c.expect("bash .ci/run release; bash .ci/run release MySQL", true, "a b b docs")
	c.expect("bash .ci/run status", true, "") // The hunt decides nothing.
	c.expect(`ON_fuzz='((share <= 1801))' ON_seeds='((share > 3000))' bash .ci/run hunt 60`, true, "fuzz seeds")
	for _, wrong := range []string{"seeds", "release a b", "hunt", "hunt 1h"} {
		c.expect("bash .ci/run "+wrong, false, "")
	}
}

func (c checkout) expectText(out, want string) {
	c.t.Helper()
	if !strings.Contains(out, want) {
		c.t.Errorf("the output lacks %q:\n%s", want, out)
	}
}

func TestReleaseCheckResumes(t *testing.T) {
	c := newCheckout(t)
	c.expect(`ON_b='kill -TERM "${CATGA_CI_RUN%-*}"; sleep 60' bash .ci/run release`, false, "a b lint")
	c.expect("bash .ci/run release", true, "b docs")
}

func TestFailureStaysUntilAReasonIsGiven(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_b=false bash .ci/run release", false, "a b docs lint")
	c.expect("bash .ci/run release || bash .ci/run release MySQL || bash .ci/run candidate || REASON=x bash .ci/run status", false, "")
	c.expect("echo 2 >README.md; bash .ci/run release", false, "docs")

	c.expect("REASON='full disk' ON_b=false bash .ci/run release", false, "b")
	c.expectText(c.expect("REASON='no memory' bash .ci/run release", true, "b"), "MySQL: full disk; no memory")
	c.expectText(c.expect("bash .ci/run status", true, ""), "full disk; no memory")
}

func TestFailedStepRunsAfterAFixInAnotherArea(t *testing.T) {
	c := newCheckout(t)
	c.expect("bash .ci/run release; ON_b=false bash .ci/run release MySQL", false, "a b b docs lint")
	c.expect("echo 2 >state/x.go; bash .ci/run release", true, "a b fix_state lint")
}

func TestGateReportsItsOwnRunButKeepsAFailure(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_lint=false bash .ci/run", false, "lint")
	c.expectText(c.expect("bash .ci/run", true, "lint"), "STILL FAILED")
	c.expect("bash .ci/run status lint", false, "")
	c.expect("REASON='full disk' bash .ci/run; bash .ci/run status lint", true, "lint")
}

func TestChangeRepeatsOnlyTheStepsThatItTouches(t *testing.T) {
	const all = "a b docs lint"
	for change, want := range map[string]string{
		"git clone -q . bin/clone; cd bin/clone":     "",
		"git commit -q --amend -m reworded":          "",
		"echo 2 >README.md":                          "docs",
		"sed -i 's/mark a/& -long/' .ci/steps":       "a lint",
		"echo 2 >integration_test/sql/x_test.go":     "b fix_sql lint",
		"seq 400 >state/x_test.go":                   "fix_state lint",
		"seq 300 >state/x.go":                        "a fix_state lint",
		"sed -i s/v0.1.0/v0.2.0/ otel/go.mod":        "lint",
		"seq 301 >state/x.go":                        all,
		"echo 'require other v1' >>otel/go.mod":      all,
		"echo 2 >internal/wire/x.go":                 all,
		"rm main.go":                                 all,
		`export GOFLAGS="$GOFLAGS -tags=unusual"`:    all,
		"echo 2 >state/x.go; bash .ci/run candidate": all,
	} {
		t.Run(change, func(t *testing.T) {
			c := newCheckout(t)
			c.expect("bash .ci/run release", true, all)
			c.expect(change+"; bash .ci/run release", true, want)
		})
	}
}

func TestFixesAddUpToANewCandidate(t *testing.T) {
	c := newCheckout(t)
	c.expect("bash .ci/run release", true, "a b docs lint")
	c.expectText(c.expect("seq 150 >state/x.go; bash .ci/run release", true, "a fix_state lint"), "2 inherited")
	c.expect("seq 150 >sqltx/x.go; bash .ci/run release; bash .ci/run status", true, "b fix_sqltx lint")
	c.expect("seq 2 151 >sqltx/x.go; bash .ci/run release", true, "b fix_sqltx lint")
	c.expect("echo 1 >sqltx/y.go; bash .ci/run release", true, "a b docs lint")
}

func TestEditDuringARunIsNotRecorded(t *testing.T) {
	c := newCheckout(t)
	c.expect("ON_a='echo 2 >main.go' ON_b='echo 1 >main.go' bash .ci/run release", true, "a b docs lint")
	c.expect("bash .ci/run release", true, "a b")
}

// TestFixRepeatsItsOwnTests runs the real command of a "fix:" step.
func TestFixRepeatsItsOwnTests(t *testing.T) {
	c := newCheckout(t)
	source, err := filepath.Abs("../../.ci/commands")
	if err != nil {
		t.Fatal(err)
	}

	out := c.shell(`
		add_test() { printf '\nfunc %s(t *testing.T) {\n\tt.Log("ran %s")\n}\n' "$1" "$1" >>state/x_test.go; }
		printf 'package state\n\nimport "testing"\n' >state/x_test.go
		echo 'module example' >go.mod
		add_test TestChanged; add_test TestOld; git add .; git commit -qm candidate
		add_test TestNew; sed -i 's/ran TestChanged/& again/' state/x_test.go; git commit -qam fix

		export root=${1%/.ci/*} snapshot=HEAD GOFLAGS="$GOFLAGS -v"
		unset XDG_CACHE_HOME # The go command would start with an empty build cache.
		source "$1"
		race_tests() { echo "races of ${PWD##*/}"; }
		check_fix HEAD^ ./state`, source)
	for text, want := range map[string]int{"races of state": 1, "ran TestChanged": 20, "ran TestNew": 20, "ran TestOld": 0} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("the output has %q %d times, want %d:\n%s", text, got, want, out)
		}
	}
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
	out := c.expect("bash .ci/run status", false, "")
	c.expectText(out, "steps have yet to run")

	// After a step is renamed, its rows in .ci/areas would silently select nothing.
	names := regexp.MustCompile(`(?m)^not run +`).ReplaceAllString(out, "")
	patterns := c.shell(`awk -F '  +' '/^[^#]/ && $2 !~ /^-$|NEW CANDIDATE|\\1/ { print $2 }' .ci/areas`)
	for _, pattern := range strings.FieldsFunc(patterns, func(r rune) bool { return strings.ContainsRune("|()\n", r) }) {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(names) {
			t.Errorf("%q in .ci/areas matches no step", pattern)
		}
	}
}

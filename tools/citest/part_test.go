//go:build linux

package citest

import "testing"

// runPart is a job on a new machine, whose only memory is the remote.
const runPart = `
	rm -rf "$XDG_CACHE_HOME/catga-ci"
	git fetch -q origin
	bash .ci/part load
	trap 'bash .ci/part save origin' EXIT
	bash .ci/part run 10m`

// expire makes the time of a part run out, by sending SIGALRM to the timeout command that has started .ci/run.
const expire = `'kill -ALRM $(cut -d" " -f4 /proc/${CATGA_CI_RUN%-*}/stat); sleep 60'`

func newCheckoutWithRemote(t *testing.T) checkout {
	c := newCheckout(t)
	c.shell(`git clone -q --bare . "$1"; git remote add origin "$1"`, t.TempDir())
	return c
}

func TestReasonReachesALaterPart(t *testing.T) {
	c := newCheckoutWithRemote(t)
	c.expect("export ON_a=false ON_b=false"+runPart, false, "a b docs lint")
	c.expect(runPart, false, "")

	c.expect("export REASON='full disk' ON_b="+expire+runPart, true, "a b")
	c.expect("export REASON='full disk'"+runPart, true, "b")
	c.expectText(c.expect(runPart+"; bash .ci/run status", true, ""), "full disk")
}

func TestTimeoutOfAPartHidesNoFailure(t *testing.T) {
	c := newCheckoutWithRemote(t)
	out := c.expect("export REASON='full disk' ON_a=false ON_b="+expire+runPart, false, "a b lint")
	c.expectText(out, "a step failed before the time ran out")
}

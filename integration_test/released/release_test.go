//go:build long

package released_test

import (
	"os"
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// A version is a release or the working tree. Its program is built once, on first use.
type version struct {
	commit  string // empty for the working tree
	api     api
	deps    dependencies
	program func() (string, error) // the executable of testdata/service
}

// api numbers the releases. A node of testdata/service uses the features of one release and of all earlier ones.
type api int

const (
	firstAPI    api = iota + 1 // messages, keys, calls and locks
	secondAPI                  // jobs, state, topics and printed permissions
	thirdAPI                   // events, lanes, workflows and coalesced jobs
	fourthAPI                  // undos, AwaitAny, Push, TryStep and batches of jobs
	fifthAPI                   // continued and replaced jobs, large inputs and skipped undos
	sixthAPI                   // spreads, readiness, pending dead-letter hooks and manifests of backups
	seventhAPI                 // leases
	eighthAPI                  // named peers
	ninthAPI                   // presence, prefixes of state and old tokens
	tenthAPI                   // nothing new
	eleventhAPI                // transactions, TTLs and paused schedules
)

var (
	current  = newVersion("", eleventhAPI, currentDeps)
	first    = newVersion(releasetest.First, firstAPI, currentDeps)
	second   = newVersion(releasetest.Second, secondAPI, currentDeps)
	third    = newVersion(releasetest.Third, thirdAPI, currentDeps)
	fourth   = newVersion(releasetest.Fourth, fourthAPI, currentDeps)
	fifth    = newVersion(releasetest.Fifth, fifthAPI, currentDeps)
	sixth    = newVersion(releasetest.Sixth, sixthAPI, currentDeps)
	seventh  = newVersion(releasetest.Seventh, seventhAPI, currentDeps)
	eighth   = newVersion(releasetest.Eighth, eighthAPI, currentDeps)
	ninth    = newVersion(releasetest.Ninth, ninthAPI, currentDeps)
	tenth    = newVersion(releasetest.Tenth, tenthAPI, currentDeps)
	eleventh = newVersion(releasetest.Eleventh, eleventhAPI, currentDeps)
	twelfth  = newVersion(releasetest.Twelfth, eleventhAPI, currentDeps)
	releases = []*version{first, second, third, fourth, fifth, sixth, seventh, eighth, ninth, tenth, eleventh, twelfth}
	// previous is the only release with which a cluster may be mixed.
	previous = releases[len(releases)-1]
)

// forEachRelease runs f as a parallel subtest for each release that has at least the given API. All but the previous
// one need -long.
func forEachRelease(t *testing.T, oldest api, f func(t *testing.T, release *version)) {
	t.Helper()
	for _, release := range releases[oldest-firstAPI:] {
		t.Run(release.commit, func(t *testing.T) {
			if release != previous {
				natstest.Slow(t)
			}
			t.Parallel()
			f(t, release)
		})
	}
}

func TestPreviousReleaseIsListed(t *testing.T) {
	if previous.commit != releasetest.Previous {
		t.Errorf("the last of the releases is %s, but releasetest.Previous is %s", previous.commit, releasetest.Previous)
	}
}

// dependencies says which versions of nats-server and nats.go a program links.
type dependencies int

const (
	currentDeps  dependencies = iota // those of the working tree, which are compiled already
	releasedDeps                     // those of the release
)

func newVersion(commit string, api api, deps dependencies) *version {
	v := &version{commit: commit, api: api, deps: deps}
	v.program = sync.OnceValues(func() (string, error) {
		tags := []string{"first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth", "eleventh"}
		return v.build("testdata/service", tags[:api]...)
	})
	return v
}

// build builds the program in the directory src against the version, and returns the path of the executable.
func (v *version) build(src string, tags ...string) (string, error) {
	dir, err := os.MkdirTemp(buildDir, v.commit)
	if err != nil {
		return "", err
	}
	var deps string
	if v.deps == releasedDeps {
		if deps, err = releasetest.Checkout(v.commit); err != nil {
			return "", err
		}
	}
	return releasetest.BuildProgram(dir, v.commit, deps, src, tags...)
}
